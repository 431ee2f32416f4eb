// Control groups. Every controller is looked up in mountinfo: it may sit in a v1 hierarchy of its own, share one, or be in the v2 tree,
// and one host may mix all three.
#pragma once
#include "json.h"

enum { CGROUP_TREES = 24 };
struct cgroup_tree {
  char *mount;        // where the hierarchy is mounted
  char *controllers;  // v1: ",cpu,cpuacct,"; v2: those of cgroup.controllers, likewise
  char *dir;          // mount + the container's path
  bool v2;
};
struct cgroup {
  char *path;
  struct cgroup_tree tree[CGROUP_TREES];
  int n;
  pid_t placeholder;  // holds a new scope until the container's first process is in it; 0
};

// Finds the hierarchies; path is absolute ("/shoal/ID") or empty for none.
int cgroup_find(struct cgroup *cg, const char *path, struct err *e);
void cgroup_free(struct cgroup *cg);
const struct cgroup_tree *cgroup_tree_of(const struct cgroup *cg, const char *controller);  // NULL: not available
const struct cgroup_tree *cgroup_v2(const struct cgroup *cg);

// resources: passed to systemd when it creates the scope. Call cgroup_settled once the container has a process, or has
// failed.
int cgroup_make(struct cgroup *cg, const struct json *resources, struct err *e);
void cgroup_settled(struct cgroup *cg);

// Descriptors through which a new process joins its cgroups, opened by its parent. v2: CLONE_INTO_CGROUP (`into`). v1:
// it writes itself to `tasks` of each hierarchy. Moving another process, or using cgroup.procs, waits for an RCU grace
// period (10 ms or more on an idle host); a single thread that moves itself does not (since Linux 5.19).
struct cgroup_fds {
  int into, tasks[CGROUP_TREES], n;
};
// below: NULL, or PATH and CONTROLLER,...:PATH below the container's groups, NULL at the end.
int cgroup_open_fds(const struct cgroup *cg, const char *const *below, struct cgroup_fds *d, struct err *e);
int cgroup_follow(const struct cgroup *cg, pid_t pid, struct cgroup_fds *d);  // v2: targets the sub-cgroup that pid has moved to
int cgroup_enter(const struct cgroup_fds *d, const struct cgroup *cg, struct err *e);                  // in the new process
void cgroup_close_fds(struct cgroup_fds *d);
int cgroup_apply(const struct cgroup *cg, const struct json *resources, struct err *e);
int cgroup_devices(const struct cgroup *cg, const struct json *rules, struct err *e);
int cgroup_freeze(const struct cgroup *cg, bool frozen, struct err *e);
// v1: thaws the cgroup that a process was moved to: a frozen process does not even handle SIGKILL.
void cgroup_thaw_process(const struct cgroup *cg, pid_t pid);
bool cgroup_frozen(const struct cgroup *cg);
void cgroup_signal(const struct cgroup *cg, int sig);                // SIGKILL also thaws
int cgroup_pids(const struct cgroup *cg, pid_t **out);              // all, also of groups below; number
// Whether the group has never reached its own limit, so that an OOM kill was for that of a parent or of the host.
bool cgroup_below_memory_limit(const struct cgroup *cg);
int64_t cgroup_oom_kills(const struct cgroup *cg);                  // -1: unknown
bool cgroup_oom_waits(const struct cgroup *cg);                     // v1 with the OOM killer disabled: processes are blocked under OOM
int cgroup_oom_watch(const struct cgroup *cg);                      // eventfd (v1) or inotify (v2) that becomes readable; -1
int cgroup_remove(const struct cgroup *cg, struct err *e);          // kills what is left in it

// For the files of the controllers (cgroup-v1.c, cgroup-v2.c).
int cgroup_write(const struct cgroup_tree *t, const char *file, const char *value, struct err *e);
bool cgroup_has(const struct cgroup_tree *t, const char *file);
int cgroup_v1_apply(const struct cgroup *cg, const struct json *resources, struct err *e);
int cgroup_v2_apply(const struct cgroup *cg, const struct json *resources, struct err *e);
enum { CGROUP_UNSET = -2 };
struct cgroup_v2_memory {
  int64_t max, swap, low;  // bytes; -1: without limit
};
int cgroup_v2_memory(const struct json *memory, bool counts_swap, struct cgroup_v2_memory *out, struct err *e);
int64_t cgroup_v2_weight(uint64_t shares);     // CPU: v1's 2..262144 onto 1..10000
int64_t cgroup_v2_io_weight(int64_t weight);   // 10..1000 onto 1..10000
int devices_bpf_attach(const char *dir, const struct json *rules, struct err *e);

// cgroups that systemd owns (cgroup-scope.c), recognized by name on a v2 host.
bool cgroup_is_unit(const char *dir);
bool cgroup_is_scope(const struct cgroup *cg);
// linux.cgroupsPath with --systemd-cgroup, SLICE:PREFIX:NAME, as a path; the caller frees it.
char *cgroup_scope_path(const char *wanted, const char *id, struct err *e);
const char *cgroup_scope_name(struct arena *a, const char *path);  // the other way round
int cgroup_scope_make(struct cgroup *cg, const struct json *resources, struct err *e);
int cgroup_scope_apply(const struct cgroup *cg, const struct json *resources, struct err *e);
int cgroup_scope_empty(const struct cgroup *cg, struct err *e);  // kills its processes
// For a process with SCHED_FIFO or SCHED_RR. With CONFIG_RT_GROUP_SCHED, a v1 cpu cgroup without a real-time budget refuses it: it then
// stays in the runtime's own cpu cgroup. That is an error if the container has CPU limits, which would not apply.
int cgroup_allow_realtime(const struct cgroup *cg, const struct json *resources, struct cgroup_fds *fds, struct err *e);
int cgroup_no_io_weight(void);  // warns that the weight has no effect; 0
