// Programs of eBPF that JavaScript holds as an object with calls, until it closes them.
#pragma once
#include <memory>

#include "net_thread.h"

inline Napi::Value Nothing(Napi::Env env) { return env.Undefined(); }

// Resolves with the object, or with null if `open`, which runs on a worker thread, says false. `describe(add)` gives it its calls by `add(name, call)`;
// a call gets the programs, which are null once they are closed, and its arguments.
template <class Programs, class Open, class Describe>
Napi::Value OpenHeld(Napi::Env env, Open open, Describe describe) {
  using Held = std::shared_ptr<Programs>;
  auto held = std::make_shared<Held>();
  return RunOnThread(
      env,
      [=] {
        auto made = std::make_shared<Programs>();
        if (open(*made)) *held = made;
      },
      [=](Napi::Env env) -> Napi::Value {
        if (!*held) return env.Null();
        Napi::Object calls = Napi::Object::New(env);
        auto add = [&](const char* name, auto call) {
          calls.Set(name, Napi::Function::New(env, [=](const Napi::CallbackInfo& i) { return call(*held, i); }));
        };
        describe(add);
        // On a thread too: for each program the kernel waits until no processor runs it, some 20 ms.
        add("close", [](Held& programs, const Napi::CallbackInfo& i) {
          return RunOnThread(i.Env(), [last = std::make_shared<Held>(std::move(programs))] { last->reset(); }, Nothing);
        });
        return calls;
      });
}
