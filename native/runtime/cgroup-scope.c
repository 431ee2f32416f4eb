// A container's cgroup as a systemd scope (--systemd-cgroup, native.cgroupdriver=systemd).
//
// Each attribute has one writer: limits that systemd knows are set as unit properties, since it rewrites them at each
// reload. cgroup-v2.c writes the others.
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include "cgroup.h"
#include "kernel.h"
#include "systemd.h"

enum { NAME_MS = 5000 };  // how long the scope of a container's last run may take to go

static bool ends_in(const char *name, const char *suffix) {
  size_t n = strlen(name), m = strlen(suffix);
  return n > m && !strcmp(name + n - m, suffix);
}

// "a-b.slice" lies in "a.slice".
static int add_slice(struct buf *path, const char *slice, struct err *e) {
  size_t n = strlen(slice), at = path->len;
  bool good = ends_in(slice, ".slice") && !strchr(slice, '/') && slice[0] != '-' && !strstr(slice, "--") && !strstr(slice, "-.");
  if (!strcmp(slice, "-.slice")) return 0;
  if (!good) return fail(e, EINVAL, "parse", slice, "'%s' is not a systemd slice: use a name as in system.slice or a-b.slice", slice);
  for (size_t i = 1; i <= n - 6; i++)
    if (slice[i] == '-' || i == n - 6) buf_fmt(path, "/%.*s.slice", (int)i, slice);
  return at < path->len ? 0 : -1;
}

char *cgroup_scope_path(const char *wanted, const char *id, struct err *e) {
  STAGE("cgroup");
  autofree char *copy = xstrdup(wanted && *wanted ? wanted : "::");
  char *prefix = strchr(copy, ':'), *name = prefix ? strchr(prefix + 1, ':') : NULL;
  if (!name) return fail(e, EINVAL, "parse", "linux.cgroupsPath", "linux.cgroupsPath is '%s': with --systemd-cgroup it must be SLICE:PREFIX:NAME", wanted), NULL;
  *prefix++ = *name++ = 0;
  autobuf path = {0};
  autofd fd = systemd_connect(e);
  // systemd's own cgroup: not the root for a user instance, nor in a container without a cgroup namespace.
  if (fd < 0 || systemd_get(fd, SYSTEMD_MANAGER, "ControlGroup", &path, e) < 0) return NULL;
  const char *slice = *copy ? copy : geteuid() == 0 ? "system.slice" : "user.slice";
  if (add_slice(&path, slice, e) < 0) return NULL;
  buf_fmt(&path, "/%s-%s.scope", *prefix ? prefix : "shoal", *name ? name : id);
  return xstrdup(path.p);
}

// "/a.slice/a-b.slice/shoal-ID.scope" as "a-b.slice:shoal:ID"
const char *cgroup_scope_name(struct arena *a, const char *path) {
  autofree char *copy = xstrdup(path);
  char *unit = strrchr(copy, '/');
  *unit++ = 0;
  unit[strlen(unit) - strlen(".scope")] = 0;
  char *slice = strrchr(copy, '/'), *name = strchr(unit, '-');
  if (name) *name++ = 0;
  size_t size = strlen(path) + 12;
  char *out = arena_alloc(a, size);
  snprintf(out, size, "%s:%s:%s", slice ? slice + 1 : "-.slice", name ? unit : "", name ? name : unit);
  return out;
}

bool cgroup_is_unit(const char *dir) { return ends_in(dir, ".slice") || ends_in(dir, ".service") || ends_in(dir, ".scope"); }

bool cgroup_is_scope(const struct cgroup *cg) {
  const struct cgroup_tree *v2 = cg->path && ends_in(cg->path, ".scope") ? cgroup_v2(cg) : NULL;
  return v2 && !strcmp(v2->mount, "/sys/fs/cgroup") && systemd_available();
}

// "0-2,5" as a bit for each, the lowest first.
static int set(struct buf *b, const char *name, const char *list, struct err *e) {
  uint8_t bits[1024] = {0};
  size_t used = 0;
  for (const char *p = list; *p;) {
    char *end;
    unsigned long from = strtoul(p, &end, 10), to = from;
    if (end != p && *end == '-') to = strtoul(p = end + 1, &end, 10);
    if (end == p || from > to || to >= 8 * sizeof bits || (*end && *end != ',' && *end != '\n'))
      return fail(e, EINVAL, "parse", name, "'%s' is not a list of CPUs or memory nodes: use numbers and ranges, as in 0-2,5", list);
    for (unsigned long i = from; i <= to; i++) bits[i / 8] |= (uint8_t)(1u << i % 8);
    if (to / 8 >= used) used = to / 8 + 1;
    p = end + (*end != 0);
  }
  systemd_property(b, name, "ay");
  struct dbus_array a = dbus_array(b, 1);
  buf_add(b, bits, used);
  dbus_array_end(b, a);
  return 0;
}

// systemd stores the quota in whole percent of a CPU: round up, or the container would get less at the next reload.
static void quota(struct buf *b, int64_t quota_us, int64_t period_us) {
  enum { SECOND_US = 1000000, STEP_US = SECOND_US / 100 };
  if (period_us) systemd_number(b, "CPUQuotaPeriodUSec", period_us);
  if (!period_us) period_us = 100000;
  int64_t per_second = quota_us > 0 ? (quota_us * SECOND_US / period_us + STEP_US - 1) / STEP_US * STEP_US : -1;
  systemd_number(b, "CPUQuotaPerSecUSec", per_second);
}

static int limits(struct buf *b, const struct json *r, struct err *e) {
  const struct json *c = j_get(r, "cpu"), *pids = j_path(r, "pids.limit");
  const char *cpus = j_gets(c, "cpus"), *mems = j_gets(c, "mems");
  struct cgroup_v2_memory m;
  if (cgroup_v2_memory(j_get(r, "memory"), true, &m, e) < 0) return -1;
  if (m.max != CGROUP_UNSET) systemd_number(b, "MemoryMax", m.max);
  if (m.swap != CGROUP_UNSET) systemd_number(b, "MemorySwapMax", m.swap);
  if (m.low != CGROUP_UNSET) systemd_number(b, "MemoryLow", m.low);
  uint64_t shares = j_uint(j_get(c, "shares"), 0);
  int64_t idle = j_int(j_get(c, "idle"), 0), weight = j_int(j_path(r, "blockIO.weight"), 0);
  if (idle || shares) systemd_number(b, "CPUWeight", idle ? 0 : cgroup_v2_weight(shares));
  int64_t quota_us = j_int(j_get(c, "quota"), 0), period_us = j_int(j_get(c, "period"), 0);
  if (quota_us || period_us) quota(b, quota_us, period_us);
  if (pids) systemd_number(b, "TasksMax", j_int(pids, 0) > 0 ? j_int(pids, 0) : -1);
  if (weight) systemd_number(b, "IOWeight", cgroup_v2_io_weight(weight));
  if (cpus && *cpus && set(b, "AllowedCPUs", cpus, e) < 0) return -1;
  return mems && *mems && set(b, "AllowedMemoryNodes", mems, e) < 0 ? -1 : 0;
}

int cgroup_scope_apply(const struct cgroup *cg, const struct json *resources, struct err *e) {
  autobuf b = {0};
  dbus_str(&b, strrchr(cg->path, '/') + 1);
  dbus_u32(&b, true);  // for as long as the scope lives
  struct dbus_array properties = dbus_array(&b, 8);
  if (limits(&b, resources, e) < 0) return -1;
  dbus_array_end(&b, properties);
  if (b.len == properties.first) return 0;
  autofd fd = systemd_connect(e);
  struct dbus_message m = {0};
  int r = fd < 0 ? -1 : systemd_call(fd, &(struct dbus_method){SYSTEMD_MANAGER, "SetUnitProperties", "sba(sv)"}, &b, &m, e);
  buf_free(&m.body);
  return r;
}

// A scope needs a process from the start: this placeholder holds it until the container's init is in it.
static pid_t placeholder(struct err *e) {
  pid_t parent = getpid(), pid = fork();
  if (pid < 0) return fail(e, 0, "fork", "", "cannot create a process for the scope: %s", strerror(errno));
  if (pid > 0) return pid;
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() != parent) _exit(1);
  (void)k_close_range(0, ~0u, 0);
  for (;;) pause();
}

void cgroup_settled(struct cgroup *cg) {
  if (cg->placeholder <= 0) return;
  (void)kill(cg->placeholder, SIGKILL);
  (void)RETRY(waitpid(cg->placeholder, NULL, 0));
  cg->placeholder = 0;
}

int cgroup_scope_make(struct cgroup *cg, const struct json *resources, struct err *e) {
  // Units that stop containers gracefully at shutdown: the scope is stopped after them.
  static const char *const stop_first[] = {"shoald.service", "shoal-containers.service", NULL};
  const char *unit = strrchr(cg->path, '/') + 1;
  autofree char *above = xasprintf("%.*s", (int)(unit - cg->path - 1), cg->path), *about = xasprintf("Container %.*s", (int)strcspn(unit, "."), unit);
  const char *slice = strrchr(above, '/');
  struct systemd_unit u;
  autofd fd = systemd_connect(e);
  if (fd < 0 || (cg->placeholder = placeholder(e)) < 0) return -1;
  systemd_unit_begin(&u, unit);
  systemd_text(&u.call, "Description", about);
  systemd_text(&u.call, "Slice", slice ? slice + 1 : "-.slice");
  systemd_flag(&u.call, "Delegate", true);
  systemd_flag(&u.call, "DefaultDependencies", false);
  systemd_names(&u.call, "Before", stop_first);
  systemd_text(&u.call, "CollectMode", "inactive-or-failed");
  systemd_property(&u.call, "PIDs", "au");
  struct dbus_array pids = dbus_array(&u.call, 4);
  dbus_u32(&u.call, (uint32_t)cg->placeholder);
  dbus_array_end(&u.call, pids);
  if (!j_path(resources, "pids.limit")) systemd_number(&u.call, "TasksMax", -1);  // systemd's own default is a limit
  int r = limits(&u.call, resources, e);
  // The scope of the container's previous run is collected shortly after its last process exits.
  for (int64_t until = mono_ms() + NAME_MS; r == 0 && (r = systemd_unit_start(fd, &u, e)) < 0;) {
    if (strcmp(e->path, "org.freedesktop.systemd1.UnitExists") || mono_ms() > until) break;
    pause_ms(2);
    r = 0;
  }
  buf_free(&u.call);
  return r;
}

int cgroup_scope_empty(const struct cgroup *cg, struct err *e) {
  for (int tries = 0;; tries++) {
    autofree pid_t *pids = NULL;
    if (cgroup_pids(cg, &pids) == 0) return 0;
    if (tries == 200) return fail(e, EBUSY, "kill", cg->path, "processes in the cgroup %s did not exit", cg->path);
    cgroup_signal(cg, SIGKILL);
    pause_ms(tries < 10 ? 1 : 10);
  }
}
