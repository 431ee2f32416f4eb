#pragma once
#include <stdint.h>

#include <vector>

#include "net_rtnl.h"

// A container of this host on a cluster's network.
struct ShortcutPort {
  std::vector<uint8_t> mac;
  uint32_t link;  // the index of the outer end of its interface
};

// A VXLAN device.
struct ShortcutDevice {
  uint32_t link;
  uint32_t vni;
};

// All for the namespace that the calling thread is in. On a kernel that cannot or may not do it nothing happens: the bridge then carries all frames.

// Makes the shortcuts of a VXLAN device anew, with these containers. `own`: the bridge's own address, which stays with it.
void MakeShortcuts(NlSocket& socket, const ShortcutDevice& device, const std::vector<uint8_t>& own, const std::vector<ShortcutPort>& ports);
// A container more. Without effect if the device has no shortcuts.
void AddShortcut(NlSocket& socket, const ShortcutDevice& device, const ShortcutPort& port);
// One less. Its link is about to go, or has gone.
void RemoveShortcut(NlSocket& socket, uint32_t device, const std::vector<uint8_t>& mac);
// Frames that arrive by another link, past the device, go to the device's containers too. False if it has no shortcuts.
bool AddEntrance(NlSocket& socket, uint32_t device, uint32_t link);
// In the host's namespace: all that arrives by the link leaves by the device. False if the kernel does not allow it.
bool AddExit(uint32_t link, uint32_t device);
