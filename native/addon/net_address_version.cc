// Tells from rtnetlink's notifications whether the addresses of the daemon's own namespace may have changed.
#include <errno.h>
#include <linux/rtnetlink.h>
#include <sys/socket.h>

#include "net_internal.h"
#include "net_thread.h"

namespace {

// Links are included, since an address is listed with the name of its link.
Fd Subscribe() {
  Fd fd(socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE));
  sockaddr_nl address = {};
  address.nl_family = AF_NETLINK;
  address.nl_groups = RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR;
  if (fd.get() < 0 || bind(fd.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) < 0) return Fd();
  return fd;
}

}  // namespace

// netAddressVersion() -> a number that is the same as at the last call only if no address has changed. Never blocks.
Napi::Value NetAddressVersion(const Napi::CallbackInfo& info) {
  static const Fd notifications = Subscribe();
  static uint32_t version = 0;
  char discarded;
  // ENOBUFS: notifications were dropped.
  while (recv(notifications.get(), &discarded, sizeof discarded, 0) >= 0 || errno == ENOBUFS) version++;
  // Without a socket, each call counts as a change.
  if (errno != EAGAIN) version++;
  return Napi::Number::New(info.Env(), version);
}
