// Package reference runs upstream's HPA controller and HPA validation on generated inputs.
//
//	hpa-reference -test.run=TestDecisions -worlds DIR -recordings DIR
//	hpa-reference -test.run=TestAdmission -manifests FILE -admissions FILE
//
// It is a test binary because virtual time (testing/synctest) is available only in tests. Recordings must start at
// synctest's epoch, 2000-01-01T00:00:00Z, and ticks must be at least a second apart. A tick without scale.spec keeps
// the replica count from the previous sync.
package reference

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/client-go/util/retry"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/controller/podautoscaler"
	"k8s.io/kubernetes/pkg/controller/podautoscaler/metrics"
)

const (
	// The controller's resync period. Each sync then blocks on its scale read until the next tick.
	pause = 500 * time.Millisecond
	// The virtual time allowed for a sync to finish. It must be shorter than pause.
	settled = 250 * time.Millisecond

	lineBytesMax = 64 << 20
)

var (
	worlds     = flag.String("worlds", "", "input directory of *.jsonl recordings without outcomes")
	recordings = flag.String("recordings", "", "output directory for the recordings with outcomes")
)

func TestDecisions(t *testing.T) {
	// The default handlers sleep, which would advance the virtual clock.
	utilruntime.ErrorHandlers = nil
	// Retries of a scale write take no time in a recording.
	retry.DefaultRetry = wait.Backoff{Steps: retry.DefaultRetry.Steps}
	gates := currentGates()
	paths, err := filepath.Glob(filepath.Join(*worlds, "*.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		// A panic in another goroutine would not name the file.
		fmt.Println(path)
		recorded, err := read(path)
		if err != nil {
			t.Fatal(err)
		}
		set, err := recorded.gates(gates)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if err := utilfeature.DefaultMutableFeatureGate.SetFromMap(set); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		synctest.Test(t, func(*testing.T) { err = play(recorded) })
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if err := recorded.write(filepath.Join(*recordings, filepath.Base(path))); err != nil {
			t.Fatal(err)
		}
	}
	if len(paths) == 0 {
		t.Fatalf("%s: no *.jsonl files", *worlds)
	}
}

// play runs the controller through every tick and stores each outcome.
func play(recorded *recording) error {
	cluster := newWorld(recorded.header)
	ctx, stop := context.WithCancel(klog.NewContext(context.Background(), logr.New(&eventLog{world: cluster})))
	cluster.over = ctx.Done()
	controller := podautoscaler.NewHorizontalController(
		ctx,
		eventSink{},
		cluster,
		cluster,
		mapper{},
		metrics.NewRESTMetricsClient(cluster, customMetrics{cluster}, externalMetrics{cluster}),
		autoscalerInformer{world: cluster},
		podInformer{world: cluster},
		pause,
		seconds(recorded.header.Settings.DownscaleStabilization),
		recorded.header.Settings.Tolerance,
		seconds(recorded.header.Settings.CPUInitializationPeriod),
		seconds(recorded.header.Settings.InitialReadinessDelay),
	)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		controller.Run(ctx, 1)
	}()
	defer func() {
		stop()
		<-ended
	}()
	for number := range recorded.ticks {
		tick := &recorded.ticks[number]
		cluster.prepare(tick)
		if number == 0 {
			cluster.handler.OnAdd(cluster.autoscaler, false)
		}
		moment := recorded.header.Start.Add(time.Duration(tick.T) * time.Second)
		if number > 0 && time.Until(moment) < pause {
			return fmt.Errorf("tick %d at t=%d: too close to the previous tick", number, tick.T)
		}
		time.Sleep(time.Until(moment))
		select {
		case cluster.ticks <- tick:
		case <-time.After(settled):
			return fmt.Errorf("tick %d at t=%d: the controller did not read the scale; check the target's apiVersion", number, tick.T)
		}
		time.Sleep(settled)
		synctest.Wait()
		tick.outcome = cluster.settle()
	}
	return nil
}

func read(path string) (*recording, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, lineBytesMax)
	recorded := &recording{}
	for number := 1; lines.Scan(); number++ {
		if err := recorded.add(lines.Bytes()); err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, number, err)
		}
	}
	return recorded, lines.Err()
}

func (r *recording) write(path string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	buffered := bufio.NewWriter(file)
	lines := json.NewEncoder(buffered)
	errs := []error{lines.Encode(r.headerFields)}
	for _, written := range r.ticks {
		errs = append(errs, lines.Encode(written.fieldsWithOutcome()))
	}
	return errors.Join(append(errs, buffered.Flush(), file.Close())...)
}

func seconds(number float64) time.Duration {
	return time.Duration(number * float64(time.Second))
}
