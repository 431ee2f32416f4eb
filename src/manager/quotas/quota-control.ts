import type * as grpc from '@grpc/grpc-js'
import { type Caller, Empty, Quotas, type ServiceSpec, type UpdateQuotaRequest } from '#proto'
import { QUOTA_RESOURCES, type QuotaJson } from '../../common/rules/quota.js'
import { isStackPattern, matchesStack, stacksOverlap } from '../../common/rules/stack-pattern.js'
import type { ApiModules } from '../feature/index.js'
import { LeaderCalls } from '../leader/index.js'
import { matchesConstraints, specName, stackOf } from '../objects/index.js'
import { isRestricted, requireAdmin } from '../stack-policy/index.js'
import type { ReadView } from '../store/index.js'
import { checkQuotas } from './check.js'
import { removeQuota, stacksOf, updateQuota } from './update.js'
import { storedSpecs, usageOf } from './usage.js'

type Modules = Pick<ApiModules, 'store' | 'link' | 'authorise' | 'readBarrier'>

/** The quotas of stacks, on any manager. */
export class QuotaControl {
  readonly #calls: LeaderCalls<typeof Quotas>

  constructor(private readonly modules: Modules) {
    this.#calls = new LeaderCalls(modules, Quotas, {
      UpdateQuota: async (request) => ({ warnings: await modules.store.update((tx) => updateQuota(tx, request)) }),
      RemoveQuota: async ({ stack }) => {
        await modules.store.update((tx) => removeQuota(tx, stack))
        return Empty.create()
      },
    })
  }

  /** The quotas of those of the caller's stacks that have this name or pattern, with their usage. */
  async list(pattern: string, caller: Caller | null): Promise<QuotaJson[]> {
    const view = await this.#currentView()
    const specs = storedSpecs(view)
    const isListed = (stack: string): boolean =>
      stacksOverlap(pattern, stack) && (!isRestricted(caller) || caller.stacks.some((own) => stacksOverlap(own, stack)))
    return view
      .list('stackQuota')
      .filter(({ id }) => isListed(id))
      .flatMap((quota) => {
        const stacks = stacksOf(view, quota).filter(isListed)
        return (stacks.length > 0 ? stacks : [quota.id]).map((stack) => {
          const isUnused = isStackPattern(stack) && !quota.isShared
          const limits = QUOTA_RESOURCES.map(({ key, field }) => [field, quota.limits?.[key] ?? undefined])
          const usage = QUOTA_RESOURCES.map((r) => [r.field, isUnused ? 0 : usageOf(view, stack, specs, r).amount])
          return {
            Name: quota.id,
            Stack: stack,
            Shared: quota.isShared,
            Constraints: quota.constraints,
            Limits: Object.fromEntries(limits),
            Usage: Object.fromEntries(usage),
          }
        })
      })
  }

  /** Returns warnings. @throws invalid `badQuota`; conflict `quotaExcludesNode`, `managersTooOld` */
  async update(request: UpdateQuotaRequest, caller: Caller | null): Promise<readonly string[]> {
    requireAdmin(caller, 'change a quota')
    return (await this.#calls.call('UpdateQuota', request)).warnings
  }

  /** Removes a stack's quota. @throws notFound `noSuchQuota` */
  async remove(stack: string, caller: Caller | null): Promise<void> {
    requireAdmin(caller, 'remove a quota')
    await this.#calls.call('RemoveQuota', { stack })
  }

  /** Checks a deploy, and changes nothing. `removed` has names of services. @throws forbidden `quotaExceeded` */
  async check(stack: string, specs: () => readonly ServiceSpec[], removed: readonly string[]): Promise<void> {
    const view = await this.#currentView()
    if (!view.list('stackQuota').some(({ id }) => matchesStack(id, stack))) return
    const isOwn = (spec: ServiceSpec): boolean => stackOf(spec) === stack
    const stored = new Map(
      storedSpecs(view)
        .filter(isOwn)
        .map((spec) => [specName(spec), spec]),
    )
    const changes = [
      ...specs()
        .filter(isOwn)
        .map((to) => ({ from: stored.get(specName(to)) ?? null, to })),
      ...removed.map((name) => ({ from: stored.get(name) ?? null, to: null })),
    ]
    // The deployment itself is checked again, with the conversions of its plan.
    checkQuotas(view, changes, { isDeployment: true, convertsData: true })
  }

  /** Returns the lowest limits of the stack's quotas, or Infinity. Null if their constraints exclude the node. */
  async limitsOnNode(stack: string, nodeId: string): Promise<Record<'memoryBytes' | 'nanoCpus', number> | null> {
    const view = await this.#currentView()
    const quotas = view.list('stackQuota').filter(({ id }) => matchesStack(id, stack))
    const node = view.get('node', nodeId)
    if (!node || !quotas.every(({ constraints }) => matchesConstraints(constraints, node))) return null
    const lowest = (key: 'memoryBytes' | 'nanoCpus'): number =>
      Math.min(...quotas.flatMap(({ limits }) => limits?.[key] ?? []))
    return { memoryBytes: lowest('memoryBytes'), nanoCpus: lowest('nanoCpus') }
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
