// The managers of the swarm that a backup was made of. If they return after a restore, they form a second swarm with the
// same certificates, address jobs and backup targets (docs/reference/backups.md, "Old hosts that return").
import type * as grpc from '@grpc/grpc-js'
import { Control, Empty, FormerManager, ObjectKind, Raft, type StoreSnapshot } from '#proto'
import { callUnary } from '../../common/grpc/index.js'
import { isKind, type Timer } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { remedy } from '../../common/rules/remedy.js'
import type { LoopModules } from '../feature/index.js'
import { activeAddressJobs, clusterMs, equal, hostnameOf, WorkLoop } from '../objects/index.js'
import type { ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'

/** How often the former managers are probed, and the deadline of each call, in ms. */
const PROBE_INTERVAL_MS = 30_000
const PROBE_DEADLINE_MS = 5000
/** One that was running counts as stopped after so many failed probes, since its swarm may be electing a leader. */
const FAILED_PROBES_MAX = 3
/** One that has not run for this long, in ms, is no longer probed. It is the default lifetime of its certificate. */
const RETENTION_MS = 90 * 86_400_000
/** The most former managers that are stored, over several restores. */
const FORMER_MANAGERS_MAX = 16

/** Returns the former managers of a swarm that is restored from this state. */
export function formerManagersOf({ nodes, clusters, chain }: StoreSnapshot): FormerManager[] {
  const saved = nodes.flatMap((node) =>
    node.managerStatus?.address ? { hostname: hostnameOf(node), address: node.managerStatus.address } : [],
  )
  const byAddress = new Map([...(clusters[0]?.formerManagers ?? []), ...saved].map((one) => [one.address, one]))
  return [...byAddress.values()]
    .slice(-FORMER_MANAGERS_MAX)
    .map(({ hostname, address }) => FormerManager.create({ hostname, address, changedMs: chain?.clusterMs ?? 0 }))
}

/** The problem of a restored swarm whose old managers have a quorum again. */
export const oldSwarmProblems: ProblemRule = (view) => {
  const running = (view.cluster()?.formerManagers ?? []).filter(({ isRunning }) => isRunning)
  if (running.length === 0) return []
  const hosts = running.map(({ hostname, address }) => printable(`${hostname} (${address})`)).join(', ')
  const effect = activeAddressJobs(view).length > 0 ? 'its address jobs may send clients there' : 'clients may reach it'
  return [
    {
      kind: 'old_swarm_running',
      subject: { type: 'swarm', name: '' },
      cause: `was restored from a backup, but the old swarm runs too, on ${hosts}: it has its own data, and ${effect}`,
      ...remedy(
        'switch off all hosts of the old swarm, and keep their disks, which may have writes that this swarm lacks',
        'if this swarm is only a rehearsal, switch off its hosts instead',
      ),
    },
  ]
}

export interface FormerManagerModules extends Pick<LoopModules, 'store' | 'clock' | 'logger'> {
  readonly selfId: string
  /** A new connection to the manager at this address, which the caller closes. */
  readonly connect: (address: string) => grpc.Client
}

/** Probes the former managers, and stores which of them run. Only on the leader. */
export class FormerManagerMonitor {
  readonly #loop: WorkLoop
  readonly #timer: Timer | null
  readonly #stopped = new AbortController()
  /** By address: the probes that have failed in a row. */
  readonly #failures = new Map<string, number>()

  constructor(private readonly modules: FormerManagerModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    // Only a restore adds to the list, and that begins with a new leader.
    const isRestored = Boolean(modules.store.view().cluster()?.formerManagers.length)
    this.#timer = isRestored ? modules.clock.every(PROBE_INTERVAL_MS, () => this.#loop.kick()) : null
  }

  stop(): Promise<void> {
    this.#timer?.cancel()
    this.#stopped.abort()
    return this.#loop.stop()
  }

  async #pass(): Promise<void> {
    const { store } = this.modules
    const view = store.view()
    const stored = view.cluster()?.formerManagers ?? []
    const answers = await Promise.all(stored.map(({ address }) => !isRehearsal(view) && this.#isOfOtherSwarm(address)))
    if (this.#stopped.signal.aborted) return
    const nowMs = Math.floor(clusterMs(store.now()))
    const formerManagers = stored.flatMap((manager, i) => {
      const failures = answers[i] ? 0 : (this.#failures.get(manager.address) ?? 0) + 1
      this.#failures.set(manager.address, failures)
      const isRunning = failures === 0 || (manager.isRunning && failures < FAILED_PROBES_MAX)
      if (isRunning !== manager.isRunning || manager.changedMs === 0) return { ...manager, isRunning, changedMs: nowMs }
      return isRunning || nowMs - manager.changedMs < RETENTION_MS ? manager : []
    })
    if (!equal(formerManagers, stored))
      await store.update((tx) => void tx.update('cluster', { ...tx.cluster()!, formerManagers }))
  }

  /**
   * Whether a manager with this swarm's CA listens there, has a leader, and does not know this node. The address alone
   * says nothing: the host may have joined this swarm.
   */
  async #isOfOtherSwarm(address: string): Promise<boolean> {
    const options = { deadlineMs: PROBE_DEADLINE_MS, signal: this.#stopped.signal }
    const client = this.modules.connect(address)
    try {
      await callUnary(client, Raft.CheckQuorum, Empty.create(), options)
      const self = { kind: ObjectKind.KIND_NODE, reference: this.modules.selfId }
      return await callUnary(client, Control.Get, self, options).then(
        () => false,
        (error: unknown) => isKind(error, 'notFound') || isKind(error, 'forbidden'),
      )
    } catch {
      // The host is off, or is no manager with a leader. Without one it starts no job.
      return false
    } finally {
      client.close()
    }
  }
}

/** Whether the swarm is a copy from `backup rebuild --read-only`, beside which the old one is meant to run. */
function isRehearsal(view: ReadView): boolean {
  const targets = view.list('backupTarget')
  return targets.length > 0 && targets.every(({ isReadOnly }) => isReadOnly) && activeAddressJobs(view).length === 0
}
