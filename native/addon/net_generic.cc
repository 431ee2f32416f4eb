// Requests to a family of generic netlink in the daemon's own namespace. The caller builds the attributes and reads the reply.
#include <errno.h>
#include <linux/genetlink.h>

#include <memory>

#include "net_internal.h"
#include "net_rtnl.h"

namespace {

using Bytes = std::vector<uint8_t>;

// The kernel loads the family's module if it has one. Fails with ENOENT otherwise.
int FamilyId(NlSocket& socket, const std::string& family) {
  genlmsghdr header = {CTRL_CMD_GETFAMILY, 1, 0};
  NlMessage request(GENL_ID_CTRL, 0, &header, sizeof header);
  request.str(CTRL_ATTR_FAMILY_NAME, family);
  uint16_t id = 0;
  socket.ask(request, [&](const nlmsghdr* reply) {
    const auto* first = static_cast<const uint8_t*>(NLMSG_DATA(reply)) + GENL_HDRLEN;
    const rtattr* found = NlAttributes(first, NLMSG_PAYLOAD(reply, GENL_HDRLEN), CTRL_ATTR_MAX)[CTRL_ATTR_FAMILY_ID];
    if (found != nullptr) memcpy(&id, RTA_DATA(found), sizeof id);
  });
  if (id == 0) Fail(ENOENT, "netlink", family, "family");
  return id;
}

}  // namespace

// netGeneric({family, version, command, isDump}, attributes) -> the messages of a dump; none for other requests.
Napi::Value NetGeneric(const Napi::CallbackInfo& info) {
  Bag options = Bag::From(info[0].As<Napi::Object>());
  auto array = info[1].As<Napi::Uint8Array>();
  auto attributes = std::make_shared<Bytes>(array.Data(), array.Data() + array.ByteLength());
  auto reply = std::make_shared<Bytes>();
  return RunOnThread(
      info.Env(),
      [options, attributes, reply] {
        std::string family = options.str("family");
        NlSocket socket(NETLINK_GENERIC);
        genlmsghdr header = {static_cast<uint8_t>(options.num("command")), static_cast<uint8_t>(options.num("version")), 0};
        NlMessage request(FamilyId(socket, family), 0, &header, sizeof header);
        request.raw(attributes->data(), attributes->size());
        if (options.flag("isDump")) {
          socket.dump(request, [&](const nlmsghdr* message) {
            const auto* first = reinterpret_cast<const uint8_t*>(message);
            reply->insert(reply->end(), first, first + message->nlmsg_len);
            reply->resize(NLMSG_ALIGN(reply->size()));
          });
          return;
        }
        std::vector<NlMessage*> requests = {&request};
        socket.transact(requests, [&](size_t, int err, const char* detail) { Fail(err, "netlink", family, "request", detail); });
      },
      [reply](Napi::Env env) { return Napi::Buffer<uint8_t>::Copy(env, reply->data(), reply->size()); });
}
