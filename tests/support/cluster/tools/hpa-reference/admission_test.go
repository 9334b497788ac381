package reference

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/apis/autoscaling"
	_ "k8s.io/kubernetes/pkg/apis/autoscaling/install"
	"k8s.io/kubernetes/pkg/registry/autoscaling/horizontalpodautoscaler"
)

var (
	manifests  = flag.String("manifests", "", "input file with one HorizontalPodAutoscaler per line")
	admissions = flag.String("admissions", "", "output file with one result per line")
)

// An admission holds a decoding error, validation errors (path and type), or the stored autoscaling/v2 object.
type admission struct {
	Refused string          `json:"refused,omitempty"`
	Errors  [][2]string     `json:"errors,omitempty"`
	Stored  json.RawMessage `json:"stored,omitempty"`
}

var (
	anyVersion = legacyscheme.Codecs.UniversalDecoder(autoscaling.SchemeGroupVersion)
	v2         = legacyscheme.Codecs.LegacyCodec(schema.GroupVersion{Group: autoscaling.GroupName, Version: "v2"})
)

func TestAdmission(t *testing.T) {
	mapLines(t, *manifests, *admissions, func(line []byte) (any, error) { return admit(line) })
}

// admit decodes, defaults and validates a manifest as the API server does on creation.
func admit(manifest []byte) (admission, error) {
	object, _, err := anyVersion.Decode(manifest, nil, nil)
	if err != nil {
		return admission{Refused: err.Error()}, nil
	}
	autoscaler, is := object.(*autoscaling.HorizontalPodAutoscaler)
	if !is {
		return admission{Refused: "not a HorizontalPodAutoscaler"}, nil
	}
	name, namespace := autoscaler.Name, autoscaler.Namespace
	rest.FillObjectMetaSystemFields(autoscaler)
	if autoscaler.Namespace == "" {
		autoscaler.Namespace = "default"
	}
	if autoscaler.Name == "" && autoscaler.GenerateName != "" {
		autoscaler.Name = horizontalpodautoscaler.Strategy.GenerateName(autoscaler.GenerateName)
	}
	ctx := request.WithRequestInfo(context.Background(), &request.RequestInfo{APIGroup: autoscaling.GroupName, APIVersion: "v2"})
	ctx = request.WithNamespace(ctx, autoscaler.Namespace)
	if err := rest.BeforeCreate(horizontalpodautoscaler.Strategy, ctx, autoscaler); err != nil {
		var invalid apierrors.APIStatus
		if !errors.As(err, &invalid) || !apierrors.IsInvalid(err) {
			return admission{}, err
		}
		var found admission
		for _, cause := range invalid.Status().Details.Causes {
			found.Errors = append(found.Errors, [2]string{cause.Field, string(cause.Type)})
		}
		return found, nil
	}
	// Remove the fields that the server populated.
	autoscaler.Generation = 0
	autoscaler.Name, autoscaler.Namespace = name, namespace
	autoscaler.UID, autoscaler.CreationTimestamp = "", metav1.Time{}
	stored, err := runtime.Encode(v2, autoscaler)
	return admission{Stored: stored}, err
}
