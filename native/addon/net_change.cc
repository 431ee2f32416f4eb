#include "net_change.h"

#include <errno.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <mutex>
#include <vector>

#ifndef SOL_NETLINK
#define SOL_NETLINK 270
#endif

namespace {

using Clock = std::chrono::steady_clock;

// While unsubscribed, the ruleset generation is polled at this interval.
constexpr auto kPollInterval = std::chrono::milliseconds(50);

struct NftMonitor {
  std::mutex mutex;
  std::vector<int> sockets;
  unsigned host = 0, other = 0;  // changes in progress
  bool subscribed = true;
  Clock::time_point polled;
};
NftMonitor& Monitor() {
  static NftMonitor* monitor = new NftMonitor;
  return *monitor;
}

bool SetMembership(int socket, bool join) {
  int group = NFNLGRP_NFTABLES;
  int option = join ? NETLINK_ADD_MEMBERSHIP : NETLINK_DROP_MEMBERSHIP;
  return setsockopt(socket, SOL_NETLINK, option, &group, sizeof group) == 0;
}

void RequestGeneration(int socket, NftGenRequest seq) {
  struct {
    nlmsghdr header;
    nfgenmsg body;
  } m = {};
  m.header.nlmsg_len = sizeof m;
  m.header.nlmsg_type = (NFNL_SUBSYS_NFTABLES << 8) | NFT_MSG_GETGEN;
  m.header.nlmsg_flags = NLM_F_REQUEST;
  m.header.nlmsg_seq = seq;
  while (send(socket, &m, sizeof m, 0) < 0 && errno == EINTR) {
  }
}

// Leaves NFNLGRP_NFTABLES while only other namespaces are being changed, and rejoins afterwards.
void UpdateSubscription(NftMonitor& monitor) {
  bool subscribed = monitor.other == 0 || monitor.host > 0;
  auto now = Clock::now();
  if (subscribed == monitor.subscribed && (subscribed || now - monitor.polled < kPollInterval)) return;
  for (int socket : monitor.sockets) {
    if (subscribed != monitor.subscribed) SetMembership(socket, subscribed);
    RequestGeneration(socket, subscribed ? kSubscribed : kUnsubscribed);
  }
  monitor.subscribed = subscribed;
  monitor.polled = now;
}

void Count(bool host, int by) {
  NftMonitor& monitor = Monitor();
  std::unique_lock lock(monitor.mutex);
  (host ? monitor.host : monitor.other) += by;
  UpdateSubscription(monitor);
}

}  // namespace

NftChange::NftChange(bool host) : host_(host) { Count(host_, 1); }
NftChange::~NftChange() { Count(host_, -1); }
void NftChange::checkMissed() { Count(host_, 0); }

bool NftSubscribe(int socket) {
  NftMonitor& monitor = Monitor();
  std::unique_lock lock(monitor.mutex);
  if (!SetMembership(socket, true)) return false;
  RequestGeneration(socket, kSubscribed);
  monitor.sockets.push_back(socket);
  if (monitor.subscribed) return true;
  SetMembership(socket, false);
  RequestGeneration(socket, kUnsubscribed);
  return true;
}

void NftUnsubscribe(int socket) {
  NftMonitor& monitor = Monitor();
  std::unique_lock lock(monitor.mutex);
  monitor.sockets.erase(std::remove(monitor.sockets.begin(), monitor.sockets.end(), socket), monitor.sockets.end());
}
