// Reports changes that other processes make to the nftables rules of the daemon's own namespace (NFNLGRP_NFTABLES). One
// thread blocks on the socket; JavaScript is called only for relevant changes, never for this process's own.
#include <arpa/inet.h>
#include <errno.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>
#include <poll.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <memory>
#include <set>
#include <thread>

#include "net_change.h"
#include "net_internal.h"
#include "net_thread.h"

namespace {

// Changes come in large messages; more than this at once and the kernel says that some are lost.
constexpr int kReceiveBytes = 4 << 20;
constexpr char kUnknown[] = "*";

using Tables = std::set<std::string>;

struct Change {
  Tables tables;
  std::string by;
};

struct Watch {
  Fd socket;
  Fd stop;
  uint32_t port = 0;  // the socket's address
  uint32_t last = 0;  // the last known generation ID; 0: none
  bool unsubscribed = false;
  Tables own;  // set element changes are reported only for these tables
  Tables changed;
  napi_threadsafe_function call = nullptr;
  std::thread thread;
};

const char* FamilyName(int family) {
  switch (family) {
    case NFPROTO_INET: return "inet";
    case NFPROTO_IPV4: return "ip";
    case NFPROTO_IPV6: return "ip6";
    case NFPROTO_BRIDGE: return "bridge";
    case NFPROTO_ARP: return "arp";
    default: return "netdev";
  }
}

// The attribute of that type, "" when there is none.
std::string Attribute(const nlmsghdr* header, int type) {
  const char* at = static_cast<const char*>(NLMSG_DATA(header)) + NLMSG_ALIGN(sizeof(nfgenmsg));
  const char* end = reinterpret_cast<const char*>(header) + header->nlmsg_len;
  while (at + sizeof(nlattr) <= end) {
    nlattr a;
    memcpy(&a, at, sizeof a);
    if (a.nla_len < sizeof a || at + a.nla_len > end) break;
    if ((a.nla_type & NLA_TYPE_MASK) == type) return std::string(at + NLA_HDRLEN, a.nla_len - NLA_HDRLEN);
    at += NLA_ALIGN(a.nla_len);
  }
  return "";
}

// All messages about a table name it in their first type.
std::string TextOf(const nlmsghdr* header, int type) { return Attribute(header, type).c_str(); }

uint32_t GenerationOf(const nlmsghdr* header) {
  std::string bytes = Attribute(header, NFTA_GEN_ID);
  uint32_t number = 0;
  if (bytes.size() == sizeof number) memcpy(&number, bytes.data(), sizeof number);
  return ntohl(number);
}

void Notify(Watch& w, const std::string& by) {
  if (w.changed.empty()) return;
  auto* change = new Change{std::move(w.changed), by};
  w.changed.clear();
  if (napi_call_threadsafe_function(w.call, change, napi_tsfn_nonblocking) != napi_ok) delete change;
}

// Changes made while unsubscribed show only in the generation ID.
void CheckGeneration(Watch& w, const nlmsghdr* answer) {
  uint32_t number = GenerationOf(answer);
  bool missed = w.last != 0 && number != w.last;
  w.last = number;
  w.unsubscribed = answer->nlmsg_seq == kUnsubscribed;
  if (!missed) return;
  w.changed = {kUnknown};
  Notify(w, "");
}

void Read(Watch& w, const nlmsghdr* header) {
  int type = NFNL_MSG_TYPE(header->nlmsg_type);
  if (NFNL_SUBSYS_ID(header->nlmsg_type) != NFNL_SUBSYS_NFTABLES || header->nlmsg_len < NLMSG_SPACE(sizeof(nfgenmsg))) return;
  // A transaction's changes come first, then who made it.
  if (type == NFT_MSG_NEWGEN) {
    if (header->nlmsg_pid == w.port) return CheckGeneration(w, header);
    // While unsubscribed, part of the transaction may have been missed, so its generation does not count as known.
    if (!w.unsubscribed) w.last = GenerationOf(header);
    std::string by = TextOf(header, NFTA_GEN_PROC_NAME);
    if (by == NetThreadName()) w.changed.clear();
    return Notify(w, by);
  }
  int family = static_cast<const nfgenmsg*>(NLMSG_DATA(header))->nfgen_family;
  std::string table = std::string(FamilyName(family)) + " " + TextOf(header, NFTA_TABLE_NAME);
  bool structure = type <= NFT_MSG_DELRULE;  // tables, chains, rules
  if (structure || w.own.count(table)) w.changed.insert(table);
}

void Listen(Watch* w) {
  std::vector<char> buffer(1 << 17);
  pollfd fds[] = {{w->socket.get(), POLLIN, 0}, {w->stop.get(), POLLIN, 0}};
  while (poll(fds, 2, -1) >= 0 || errno == EINTR) {
    if (fds[1].revents) break;
    ssize_t n = recv(w->socket.get(), buffer.data(), buffer.size(), MSG_DONTWAIT | MSG_TRUNC);
    if (n < 0 && (errno == EAGAIN || errno == EINTR)) continue;
    if (n < 0 && errno != ENOBUFS) break;
    if (n < 0 || n > static_cast<ssize_t>(buffer.size())) {
      w->changed = {kUnknown};
      w->last = 0;
      Notify(*w, "");
      continue;
    }
    int left = static_cast<int>(n);
    for (auto* h = reinterpret_cast<nlmsghdr*>(buffer.data()); NLMSG_OK(h, left); h = NLMSG_NEXT(h, left)) Read(*w, h);
  }
}

// Waits for the thread: it must not call an environment that is going away.
void Stop(void* data) {
  auto* w = static_cast<Watch*>(data);
  if (!w->thread.joinable()) return;
  NftUnsubscribe(w->socket.get());
  uint64_t one = 1;
  while (write(w->stop.get(), &one, sizeof one) < 0 && errno == EINTR) {
  }
  w->thread.join();
  w->socket = Fd();
  napi_release_threadsafe_function(w->call, napi_tsfn_release);
}

void Call(napi_env raw, napi_value callback, void*, void* data) {
  std::unique_ptr<Change> change(static_cast<Change*>(data));
  if (raw == nullptr) return;  // the environment is going away
  Napi::Env env(raw);
  Napi::HandleScope scope(env);
  Napi::Array list = Napi::Array::New(env, change->tables.size());
  uint32_t i = 0;
  for (const std::string& t : change->tables) list.Set(i++, Napi::String::New(env, t));
  Napi::Function(env, callback).Call({list, Napi::String::New(env, change->by)});
}

}  // namespace

// netNftWatch(own, changed) -> stop(). `changed` gets "FAMILY TABLE" of what another process changed and that process's name,
// ["*"] when the kernel had to leave some out. `own`: tables of which set elements count too. Does not keep the process alive.
Napi::Value NetNftWatch(const Napi::CallbackInfo& info) {
  Napi::Env env = info.Env();
  auto w = std::make_unique<Watch>();
  Napi::Array own = info[0].As<Napi::Array>();
  for (uint32_t i = 0; i < own.Length(); i++) w->own.insert(own.Get(i).ToString());
  w->socket = Fd(socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER));
  w->stop = Fd(eventfd(0, EFD_CLOEXEC));
  sockaddr_nl address = {};
  socklen_t size = sizeof address;
  address.nl_family = AF_NETLINK;
  setsockopt(w->socket.get(), SOL_SOCKET, SO_RCVBUFFORCE, &kReceiveBytes, sizeof kReceiveBytes);
  if (w->socket.get() < 0 || w->stop.get() < 0 ||
      bind(w->socket.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) < 0 ||
      getsockname(w->socket.get(), reinterpret_cast<sockaddr*>(&address), &size) < 0 || !NftSubscribe(w->socket.get()))
    throw Napi::Error::New(env, std::string("cannot listen for changes of nftables: ") + strerror(errno));
  if (napi_create_threadsafe_function(env, info[1], nullptr, Napi::String::New(env, "shoal.watch"), 0, 1, nullptr, nullptr,
                                      nullptr, Call, &w->call) != napi_ok) {
    NftUnsubscribe(w->socket.get());
    throw Napi::Error::New(env, "cannot create a thread-safe function for changes of nftables");
  }
  napi_unref_threadsafe_function(env, w->call);
  w->port = address.nl_pid;
  w->thread = std::thread(Listen, w.get());
  Watch* watch = w.release();  // a few hundred bytes that live as long as the process, and a daemon makes one
  napi_add_env_cleanup_hook(env, Stop, watch);
  return Napi::Function::New(env, [watch](const Napi::CallbackInfo&) { Stop(watch); });
}
