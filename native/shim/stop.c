// SIGTERM: the host is shutting down without a daemon. The container gets its stop signal, then SIGKILL after its
// timeout.
#include <signal.h>
#include <stdio.h>

#include "shim.h"

enum { STOP_SIGNAL = SIGTERM, STOP_SECONDS = 10, MOST_SECONDS = 1000000 };  // the first two: where shim.json does not say

static struct {
  int signal;
  int64_t seconds;  // negative: no timeout
  int64_t kill_at;  // 0: not asked to stop; INT64_MAX: killed, or never will be
} stop = {STOP_SIGNAL, STOP_SECONDS, 0};

void stop_configure(const struct json *wanted) {
  stop.signal = (int)j_int(j_get(wanted, "signal"), STOP_SIGNAL);
  stop.seconds = j_int(j_get(wanted, "timeoutSeconds"), STOP_SECONDS);
  if (stop.seconds > MOST_SECONDS) stop.seconds = MOST_SECONDS;
}

static void send_signal(int sig) {
  struct proc *p = proc_find(NULL);
  struct err e;
  if (sig == SIGKILL) p->killed = true;
  if (!shim.runtime || sig == SIGKILL) (void)kill(p->pid, sig);
  else if (oci_signal(sig, &e) < 0) fprintf(stderr, "shoal-shim %s: %s\n", shim.id, e.msg);
  // A frozen cgroup does not handle signals.
  if (cgroup_frozen(&shim.c.cg) && cgroup_freeze(&shim.c.cg, false, &e) < 0) fprintf(stderr, "shoal-shim %s: %s\n", shim.id, e.msg);
}

void stop_begin(void) {
  const struct proc *p = proc_find(NULL);
  if (stop.kill_at || !p || p->pid <= 0 || p->exited) return;
  stop.kill_at = INT64_MAX;
  if (!shim.started || stop.seconds == 0) return send_signal(SIGKILL);
  if (stop.seconds > 0) stop.kill_at = mono_ms() + stop.seconds * 1000;
  send_signal(stop.signal);
}

int64_t stop_deadline(void) { return stop.kill_at ? stop.kill_at : INT64_MAX; }

void stop_settle(void) {
  if (!stop.kill_at || mono_ms() < stop.kill_at) return;
  stop.kill_at = INT64_MAX;
  if (!proc_find(NULL)->exited) send_signal(SIGKILL);
}
