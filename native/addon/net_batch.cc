// Sends one prebuilt netfilter batch to many namespaces, so that it is encoded once for all containers.
#include <memory>

#include "../runtime/errors.h"
#include "net_change.h"
#include "net_internal.h"
#include "net_netfilter.h"

// netBatch(paths, bytes) -> for each namespace "", or errno's name: there nothing has changed
Napi::Value NetBatch(const Napi::CallbackInfo& info) {
  std::vector<std::string> paths;
  Napi::Array list = info[0].As<Napi::Array>();
  for (uint32_t i = 0; i < list.Length(); i++) paths.push_back(list.Get(i).ToString());
  auto given = info[1].As<Napi::Uint8Array>();
  auto batch = std::make_shared<std::vector<uint8_t>>(given.Data(), given.Data() + given.ByteLength());
  auto results = std::make_shared<std::vector<int>>();
  return RunOnThread(
      info.Env(),
      [paths, batch, results] {
        NftChange change(false);
        for (const std::string& path : paths) {
          change.checkMissed();
          int failed = 0;
          try {
            WithNetfilter(path, [&](NlSocket& socket) { socket.batch(*batch); });
          } catch (const NetError& e) {
            failed = e.err;
          }
          results->push_back(failed);
        }
      },
      [results](Napi::Env env) {
        Napi::Array out = Napi::Array::New(env, results->size());
        for (uint32_t i = 0; i < results->size(); i++)
          out.Set(i, Napi::String::New(env, (*results)[i] ? errno_name((*results)[i]) : ""));
        return out;
      });
}
