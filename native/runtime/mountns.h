// A temporary mount namespace: its mounts are private, and descriptors of them outlive it.
#pragma once
#include "errors.h"

struct mountns {
  int back, root, cwd;
};
int mountns_enter(struct mountns *ns, struct err *e);  // where it fails, this process is where it was
int mountns_leave(struct mountns *ns, struct err *e);
