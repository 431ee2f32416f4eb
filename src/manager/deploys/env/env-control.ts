import type * as grpc from '@grpc/grpc-js'
import { type Caller, Empty, StackEnvs, type UpdateEnvRequest, type UpdateEnvResponse } from '#proto'
import type { ApiModules } from '../../feature/index.js'
import { LeaderCalls } from '../../leader/index.js'
import { requireStack } from '../../stack-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { type EnvOfDeploy, envOfDeploy } from './deploy.js'
import { pendingNames } from './differences.js'
import { removeEnv, updateEnv } from './update.js'

type Modules = Pick<ApiModules, 'store' | 'link' | 'authorise' | 'readBarrier'>

/** The stored variables of stacks, on any manager. */
export class EnvControl {
  readonly #calls: LeaderCalls<typeof StackEnvs>

  constructor(private readonly modules: Modules) {
    this.#calls = new LeaderCalls(modules, StackEnvs, {
      UpdateEnv: (request) => modules.store.update((tx) => updateEnv(tx, request)),
      RemoveEnv: async ({ stack, caller }) => {
        requireStack(caller, stack)
        await modules.store.update((tx) => removeEnv(tx, stack))
        return Empty.create()
      },
    })
  }

  /** Returns the variables as `envOfDeploy` does, and those that wait for a deploy. @throws forbidden */
  async read(stack: string, caller: Caller | null, source = ''): Promise<EnvOfDeploy & { readonly pending: string[] }> {
    requireStack(caller, stack)
    if (source !== '') requireStack(caller, source)
    const view = await this.#currentView()
    const found = envOfDeploy(view, stack, source)
    return { ...found, pending: found.env ? pendingNames(view, found.env) : [] }
  }

  /** @throws invalid `badEnv`; conflict `envIncomplete`; notFound `noSuchVariable`; forbidden */
  update(request: UpdateEnvRequest): Promise<UpdateEnvResponse> {
    return this.#calls.call('UpdateEnv', request)
  }

  /** Removes all variables of a stack. @throws forbidden */
  async remove(stack: string, caller: Caller | null): Promise<void> {
    await this.#calls.call('RemoveEnv', { stack, caller })
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }

  async #currentView(): Promise<ReadView> {
    const { link, readBarrier, store } = this.modules
    await link.read(readBarrier, (_, signal) => readBarrier(signal))
    return store.view()
  }
}
