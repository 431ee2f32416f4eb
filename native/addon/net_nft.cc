// Netlink requests to nf_tables in a network namespace. src/overlay/firewall builds the messages and reads the replies.
#include <errno.h>
#include <linux/netfilter/nfnetlink.h>

#include <memory>

#include "net_change.h"
#include "net_internal.h"
#include "net_netfilter.h"

namespace {

using Bytes = std::vector<uint8_t>;

// A dump that a change of the ruleset has interrupted may lack objects, so it is repeated, at most this often.
constexpr int kDumpAttempts = 10;

Bytes BytesOf(const Napi::Value& value) {
  auto array = value.As<Napi::Uint8Array>();
  return {array.Data(), array.Data() + array.ByteLength()};
}

// The messages of the reply. None if the object does not exist.
Bytes Get(NlSocket& socket, NlMessage& request, bool is_dump) {
  for (int attempt = 0; attempt < kDumpAttempts; attempt++) {
    Bytes reply;
    bool interrupted = false;
    auto append = [&](const nlmsghdr* header) {
      const auto* first = reinterpret_cast<const uint8_t*>(header);
      reply.insert(reply.end(), first, first + header->nlmsg_len);
      reply.resize(NLMSG_ALIGN(reply.size()));
      interrupted = interrupted || (header->nlmsg_flags & NLM_F_DUMP_INTR) != 0;
    };
    try {
      if (is_dump)
        socket.dump(request, append);
      else
        socket.ask(request, append);
    } catch (const NetError& e) {
      if (e.err != ENOENT) throw;
      return {};
    }
    if (!interrupted) return reply;
  }
  Fail(EAGAIN, "netlink", "", "dump", "the nftables ruleset keeps changing");
}

}  // namespace

// netNftSend(netns, bytes): sends messages that are one transaction. If the kernel refuses one, the error's stage is
// "message SEQUENCE-NUMBER", and nothing has changed.
Napi::Value NetNftSend(const Napi::CallbackInfo& info) {
  std::string netns = StringOr(info[0]);
  auto batch = std::make_shared<Bytes>(BytesOf(info[1]));
  return RunOnThread(
      info.Env(),
      [netns, batch] {
        NftChange change(netns.empty());
        WithNetfilter(netns, [&](NlSocket& socket) { socket.batch(*batch); });
      },
      [](Napi::Env env) { return env.Undefined(); });
}

// netNftGet(netns, type, family, attributes, isDump) -> the messages of the reply to a request NFT_MSG_GET*.
Napi::Value NetNftGet(const Napi::CallbackInfo& info) {
  std::string netns = StringOr(info[0]);
  int type = (NFNL_SUBSYS_NFTABLES << 8) | info[1].ToNumber().Int32Value();
  nfgenmsg header = {static_cast<uint8_t>(info[2].ToNumber().Int32Value()), NFNETLINK_V0, 0};
  auto request = std::make_shared<NlMessage>(type, 0, &header, sizeof header);
  Bytes attributes = BytesOf(info[3]);
  request->raw(attributes.data(), attributes.size());
  bool is_dump = info[4].ToBoolean();
  auto reply = std::make_shared<Bytes>();
  return RunOnThread(
      info.Env(),
      [netns, request, is_dump, reply] {
        WithNetfilter(netns, [&](NlSocket& socket) { *reply = Get(socket, *request, is_dump); });
      },
      [reply](Napi::Env env) { return Napi::Buffer<uint8_t>::Copy(env, reply->data(), reply->size()); });
}
