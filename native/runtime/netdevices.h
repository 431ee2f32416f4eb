// linux.netDevices: network interfaces of the runtime's namespace that are moved into the container's.
#pragma once
#include "json.h"

// Before anything is created. has_netns: the container has a network namespace, new or joined.
int netdevices_check(const struct json *config, bool has_netns, struct err *e);
// By the parent, before the hooks. An interface keeps its permanent global addresses, and is up afterwards. When the
// namespace is destroyed, the kernel returns physical interfaces to the host and deletes virtual ones.
int netdevices_move(const struct json *config, pid_t pid, struct err *e);
