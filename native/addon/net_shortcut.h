#pragma once
#include <stdint.h>

#include <vector>

#include "net_rtnl.h"

// A container of this host on a cluster's network.
struct ShortcutPort {
  std::vector<uint8_t> mac;
  uint32_t link;  // the index of the outer end of its interface
};

// All for the namespace that the calling thread is in. On a kernel that cannot or may not do it nothing happens: the bridge then carries all frames.

// Makes the shortcuts of a VXLAN device anew, with these containers. `own`: the bridge's own address, which stays with it.
void MakeShortcuts(NlSocket& socket, uint32_t device, const std::vector<uint8_t>& own, const std::vector<ShortcutPort>& ports);
// A container more. Without effect if the device has no shortcuts.
void AddShortcut(NlSocket& socket, uint32_t device, const ShortcutPort& port);
// One less. Its link is about to go, or has gone.
void RemoveShortcut(NlSocket& socket, uint32_t device, const std::vector<uint8_t>& mac);
