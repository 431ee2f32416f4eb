// One overlay, made in the way that this kernel takes. The layer tool is built with this file, too.
#pragma once
#include <stdbool.h>

#include "errors.h"

enum { OVERLAY_LAYERS_MAX = 512 };  // the kernel takes 500
struct overlayfs {
  const char *lower[OVERLAY_LAYERS_MAX];  // top first
  int n_lower;
  const char *upper, *work;  // both, or NULL: read-only
  const char *options[32];   // "key=value" or "flag"
  int n_options;
  // User namespace for idmapped layers (Linux 5.19); 0: none. It must map the caller, who owns overlayfs's internal
  // files.
  int users;
};
// A detached mount: it is gone with its descriptor, or with where it is put by move_mount(2). -1 with *e filled.
int overlayfs_open(const struct overlayfs *o, struct err *e);
