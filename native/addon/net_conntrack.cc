// Lists tracked connections, and deletes those that match a filter: a client would otherwise stay with a backend that is gone.
#include <arpa/inet.h>
#include <linux/netfilter/nf_conntrack_common.h>
#include <linux/netfilter/nf_conntrack_tcp.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_conntrack.h>
#include <netinet/in.h>
#include <netinet/ip.h>
#include <netinet/ip6.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <algorithm>
#include <memory>
#include <set>

#include "net_internal.h"
#include "net_netfilter.h"

namespace {

struct Tuple {
  std::string source, destination;
  unsigned protocol = 0, sourcePort = 0, destinationPort = 0;
};

Tuple ReadTuple(const struct rtattr* a) {
  Tuple t;
  if (!a) return t;
  auto parts = NlAttributes(RTA_DATA(a), RTA_PAYLOAD(a), CTA_TUPLE_MAX);
  if (parts[CTA_TUPLE_IP]) {
    auto ip = NlAttributes(RTA_DATA(parts[CTA_TUPLE_IP]), RTA_PAYLOAD(parts[CTA_TUPLE_IP]), CTA_IP_MAX);
    auto text = [](const struct rtattr* x) {
      return x ? FormatAddress(static_cast<const uint8_t*>(RTA_DATA(x)), RTA_PAYLOAD(x)) : std::string();
    };
    t.source = text(ip[CTA_IP_V4_SRC] ? ip[CTA_IP_V4_SRC] : ip[CTA_IP_V6_SRC]);
    t.destination = text(ip[CTA_IP_V4_DST] ? ip[CTA_IP_V4_DST] : ip[CTA_IP_V6_DST]);
  }
  if (parts[CTA_TUPLE_PROTO]) {
    auto p = NlAttributes(RTA_DATA(parts[CTA_TUPLE_PROTO]), RTA_PAYLOAD(parts[CTA_TUPLE_PROTO]), CTA_PROTO_MAX);
    if (p[CTA_PROTO_NUM]) t.protocol = *static_cast<const uint8_t*>(RTA_DATA(p[CTA_PROTO_NUM]));
    if (p[CTA_PROTO_SRC_PORT]) t.sourcePort = ntohs(*static_cast<const uint16_t*>(RTA_DATA(p[CTA_PROTO_SRC_PORT])));
    if (p[CTA_PROTO_DST_PORT]) t.destinationPort = ntohs(*static_cast<const uint16_t*>(RTA_DATA(p[CTA_PROTO_DST_PORT])));
  }
  return t;
}

unsigned ReadTcpState(const struct rtattr* info) {
  if (!info) return TCP_CONNTRACK_NONE;
  auto protocols = NlAttributes(RTA_DATA(info), RTA_PAYLOAD(info), CTA_PROTOINFO_MAX);
  const struct rtattr* tcp = protocols[CTA_PROTOINFO_TCP];
  if (!tcp) return TCP_CONNTRACK_NONE;
  const struct rtattr* state = NlAttributes(RTA_DATA(tcp), RTA_PAYLOAD(tcp), CTA_PROTOINFO_TCP_MAX)[CTA_PROTOINFO_TCP_STATE];
  return state ? *static_cast<const uint8_t*>(RTA_DATA(state)) : unsigned{TCP_CONNTRACK_NONE};
}

Tuple Reversed(const Tuple& t) { return {t.destination, t.source, t.protocol, t.destinationPort, t.sourcePort}; }

// An IP packet with a TCP SYN-ACK. The kernel fills in the length and checksum of an IPv4 header.
std::vector<uint8_t> SynAck(const Tuple& t) {
  std::vector<uint8_t> source = ParseAddress(t.source), destination = ParseAddress(t.destination), packet;
  auto append = [&](const void* data, size_t size) {
    packet.insert(packet.end(), static_cast<const uint8_t*>(data), static_cast<const uint8_t*>(data) + size);
  };
  struct tcphdr tcp = {};
  tcp.source = htons(t.sourcePort);
  tcp.dest = htons(t.destinationPort);
  tcp.doff = sizeof tcp / 4;
  tcp.syn = tcp.ack = 1;
  uint32_t sum = IPPROTO_TCP + sizeof tcp;
  auto add = [&](const uint8_t* bytes, size_t size) {
    for (size_t i = 0; i < size; i += 2) sum += bytes[i] << 8 | bytes[i + 1];
  };
  add(source.data(), source.size());
  add(destination.data(), destination.size());
  add(reinterpret_cast<const uint8_t*>(&tcp), sizeof tcp);
  while (sum >> 16) sum = (sum & 0xffff) + (sum >> 16);
  tcp.check = htons(~sum & 0xffff);
  if (source.size() == 4) {
    struct iphdr ip = {};
    ip.version = 4;
    ip.ihl = sizeof ip / 4;
    ip.ttl = IPDEFTTL;
    ip.protocol = IPPROTO_TCP;
    memcpy(&ip.saddr, source.data(), 4);
    memcpy(&ip.daddr, destination.data(), 4);
    append(&ip, sizeof ip);
  } else {
    struct ip6_hdr ip = {};
    ip.ip6_vfc = 6 << 4;
    ip.ip6_plen = htons(sizeof tcp);
    ip.ip6_nxt = IPPROTO_TCP;
    ip.ip6_hlim = IPDEFTTL;
    memcpy(&ip.ip6_src, source.data(), 16);
    memcpy(&ip.ip6_dst, destination.data(), 16);
    append(&ip, sizeof ip);
  }
  append(&tcp, sizeof tcp);
  return packet;
}

// Makes the surviving end of each idle connection send a packet, which is then answered with a reset. A reset cannot be sent directly: it
// needs the exact sequence number, which conntrack does not export. But TCP answers any SYN on an established connection with a challenge
// ACK (RFC 5961, section 4). Conntrack creates no entry for a SYN-ACK and does not translate it, and stateful firewalls let it pass.
void Probe(const std::vector<Tuple>& probes, const std::string& netns) {
  if (probes.empty()) return;
  EnterNetns(netns);
  Fd sockets[2];
  for (const Tuple& t : probes) {
    struct sockaddr_in to4 = {};
    struct sockaddr_in6 to6 = {};
    to4.sin_family = AF_INET;
    to6.sin6_family = AF_INET6;
    bool v6 = inet_pton(AF_INET, t.destination.c_str(), &to4.sin_addr) != 1;
    if (v6 && inet_pton(AF_INET6, t.destination.c_str(), &to6.sin6_addr) != 1) continue;
    Fd& raw = sockets[v6];
    if (raw.get() < 0) {
      raw = Fd(socket(v6 ? AF_INET6 : AF_INET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, IPPROTO_RAW));
      if (raw.get() < 0) Fail(errno, "socket SOCK_RAW", netns, "probe");
      int size = 16 << 20;
      setsockopt(raw.get(), SOL_SOCKET, SO_SNDBUFFORCE, &size, sizeof size);  // best effort: the default holds hundreds of probes
    }
    std::vector<uint8_t> packet = SynAck(t);
    auto* to = v6 ? reinterpret_cast<struct sockaddr*>(&to6) : reinterpret_cast<struct sockaddr*>(&to4);
    // Best effort: without the probe, the connection is reset when it next sends.
    sendto(raw.get(), packet.data(), packet.size(), 0, to, v6 ? sizeof to6 : sizeof to4);
  }
}

// Selects the entries to delete.
struct FlowFilter {
  explicit FlowFilter(const Bag& filter) : protocol(filter.str("protocol")), destination(filter.str("originalDestination")) {
    auto list = filter.lists.find("replySources");
    any_source = list == filter.lists.end();
    if (!any_source) sources = list->second;
    list = filter.lists.find("removedPeers");
    if (list != filter.lists.end()) peers.insert(list->second.begin(), list->second.end());
    dnat_only = filter.flag("dnatOnly");
    list = filter.lists.find("originalDestinationPorts");
    any_port = list == filter.lists.end();
    // One dump of the table, however many ports are given.
    if (!any_port) ports.resize(65536);
    if (!any_port)
      for (auto& port : list->second) ports[std::stoul(port) & 65535] = true;
  }

  bool none() const { return any_source && any_port && destination.empty() && peers.empty(); }

  bool matches(const Tuple& original, const Tuple& reply, unsigned tcp_state) const {
    if (dnat_only && original.destination == reply.source) return false;
    if (!peers.empty()) {
      // Connections that are closing may have unread data, and expire soon by themselves.
      bool open = tcp_state == TCP_CONNTRACK_SYN_SENT || tcp_state == TCP_CONNTRACK_ESTABLISHED;
      if (original.protocol == IPPROTO_TCP && !open) return false;
      if (!peers.count(reply.source) && (dnat_only || !peers.count(original.source))) return false;
    }
    unsigned number = protocol == "tcp" ? IPPROTO_TCP : protocol == "udp" ? IPPROTO_UDP : 0;
    if (number && original.protocol != number) return false;
    if (!destination.empty() && original.destination != destination) return false;
    if (!any_port && !ports[original.destinationPort]) return false;
    return any_source || std::find(sources.begin(), sources.end(), reply.source) != sources.end();
  }

  std::string protocol, destination;
  bool any_source, any_port, dnat_only;
  std::set<std::string> peers;
  std::vector<std::string> sources;
  std::vector<bool> ports;
};

// The number of conntrack entries of a namespace. A dump would walk the hash table of the whole host.
unsigned CountEntries(NlSocket& socket) {
  struct nfgenmsg g = {AF_UNSPEC, NFNETLINK_V0, 0};
  NlMessage request((NFNL_SUBSYS_CTNETLINK << 8) | IPCTNL_MSG_CT_GET_STATS, 0, &g, sizeof g);
  unsigned count = 0;
  socket.ask(request, [&](const struct nlmsghdr* h) {
    auto* first = static_cast<const char*>(NLMSG_DATA(h)) + NLMSG_ALIGN(sizeof g);
    auto at = NlAttributes(first, NLMSG_PAYLOAD(h, sizeof g), CTA_STATS_GLOBAL_MAX);
    if (at[CTA_STATS_GLOBAL_ENTRIES]) count = ntohl(*static_cast<const uint32_t*>(RTA_DATA(at[CTA_STATS_GLOBAL_ENTRIES])));
  });
  return count;
}

unsigned Delete(NlSocket& socket, const FlowFilter& filter, const std::string& netns) {
  struct nfgenmsg g = {AF_UNSPEC, NFNETLINK_V0, 0};
  NlMessage request((NFNL_SUBSYS_CTNETLINK << 8) | IPCTNL_MSG_CT_GET, 0, &g, sizeof g);
  std::vector<std::unique_ptr<NlMessage>> deletes;
  std::vector<Tuple> probes;
  socket.dump(request, [&](const struct nlmsghdr* h) {
    auto* m = static_cast<const char*>(NLMSG_DATA(h));
    auto at = NlAttributes(m + NLMSG_ALIGN(sizeof g), NLMSG_PAYLOAD(h, sizeof g), CTA_MAX);
    Tuple original = ReadTuple(at[CTA_TUPLE_ORIG]), reply = ReadTuple(at[CTA_TUPLE_REPLY]);
    unsigned tcp_state = ReadTcpState(at[CTA_PROTOINFO]);
    if (!filter.matches(original, reply, tcp_state)) return;
    if (!filter.peers.empty() && tcp_state == TCP_CONNTRACK_ESTABLISHED)
      probes.push_back(Reversed(filter.peers.count(reply.source) ? original : reply));
    struct nfgenmsg family = {reinterpret_cast<const struct nfgenmsg*>(m)->nfgen_family, NFNETLINK_V0, 0};
    auto del = std::make_unique<NlMessage>((NFNL_SUBSYS_CTNETLINK << 8) | IPCTNL_MSG_CT_DELETE, 0, &family, sizeof family);
    for (int type : {CTA_TUPLE_ORIG, CTA_ZONE, CTA_ID})
      if (at[type]) del->attr(at[type]->rta_type, RTA_DATA(at[type]), RTA_PAYLOAD(at[type]));
    deletes.push_back(std::move(del));
  });
  std::vector<NlMessage*> requests;
  for (auto& d : deletes) requests.push_back(d.get());
  NetError first = {0, "ctnetlink", netns, "delete", ""};
  socket.transact(requests, [&](size_t, int err, const char* text) {
    if (err == ENOENT || first.err) return;  // ENOENT: it ended by itself meanwhile
    first.err = err;
    first.detail = text;
  });
  if (first.err) throw first;
  Probe(probes, netns);
  return requests.size();
}

// The original direction of each connection with ports that has had a reply.
std::vector<Tuple> ListReplied(NlSocket& socket) {
  struct nfgenmsg g = {AF_UNSPEC, NFNETLINK_V0, 0};
  NlMessage request((NFNL_SUBSYS_CTNETLINK << 8) | IPCTNL_MSG_CT_GET, 0, &g, sizeof g);
  std::vector<Tuple> tuples;
  socket.dump(request, [&](const struct nlmsghdr* h) {
    auto at = NlAttributes(static_cast<const char*>(NLMSG_DATA(h)) + NLMSG_ALIGN(sizeof g), NLMSG_PAYLOAD(h, sizeof g), CTA_MAX);
    bool replied = at[CTA_STATUS] && (ntohl(*static_cast<const uint32_t*>(RTA_DATA(at[CTA_STATUS]))) & IPS_SEEN_REPLY);
    Tuple original = ReadTuple(at[CTA_TUPLE_ORIG]);
    if (replied && original.destinationPort != 0) tuples.push_back(original);
  });
  return tuples;
}

}  // namespace

// netConntrackList(netns) -> [{source, destination, port}]
Napi::Value NetConntrackList(const Napi::CallbackInfo& info) {
  std::string netns = StringOr(info[0]);
  auto tuples = std::make_shared<std::vector<Tuple>>();
  return RunOnThread(
      info.Env(),
      [netns, tuples] {
        WithNetfilter(netns, [&](NlSocket& socket) {
          if (CountEntries(socket) > 0) *tuples = ListReplied(socket);
        });
      },
      [tuples](Napi::Env env) {
        Napi::Array list = Napi::Array::New(env);
        for (const Tuple& t : *tuples) {
          Napi::Object o = Napi::Object::New(env);
          o.Set("source", t.source);
          o.Set("destination", t.destination);
          o.Set("port", t.destinationPort);
          list.Set(list.Length(), o);
        }
        return list;
      });
}

// netConntrackDelete(netns or [netns], {protocol?, originalDestination?, originalDestinationPorts?: [text], replySources?: [addresses],
// removedPeers?: [addresses], dnatOnly?})
// -> the number of deleted entries. An empty filter matches nothing, so that a bug cannot cut every connection of the host. Of several
// namespaces those that are gone are passed over.
Napi::Value NetConntrackDelete(const Napi::CallbackInfo& info) {
  std::vector<std::string> paths;
  bool several = info[0].IsArray();
  if (several) {
    Napi::Array list = info[0].As<Napi::Array>();
    for (uint32_t i = 0; i < list.Length(); i++) paths.push_back(list.Get(i).ToString());
  } else {
    paths.push_back(StringOr(info[0]));
  }
  Bag bag = Bag::From(info[1].As<Napi::Object>());
  auto count = std::make_shared<unsigned>(0);
  return RunOnThread(
      info.Env(),
      [paths, several, bag, count] {
        FlowFilter filter(bag);
        if (filter.none()) return;
        for (const std::string& netns : paths) {
          try {
            WithNetfilter(netns, [&](NlSocket& socket) {
              if (CountEntries(socket) > 0) *count += Delete(socket, filter, netns);
            });
          } catch (const NetError& e) {
            if (!several || (e.err != ENOENT && e.err != EINVAL) || e.stage != "namespace") throw;
          }
        }
      },
      [count](Napi::Env env) { return Napi::Number::New(env, *count); });
}
