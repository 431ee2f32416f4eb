// The actions on the whole cluster. All sequences of a batch take them together.
import type { Rng } from '../../../src/common/index.js'
import { pick } from '../operations/generator.js'
import { parseCommand } from './command.js'
import { WORKERS } from './driver.js'
import { prune } from './effects.js'
import { converge } from './operator.js'
import { relabelled } from './releases.js'
import type { Cluster, Stack } from './stack.js'

export interface ClusterAction {
  /** How often it is drawn, relative to the others. With 0, it only comes as `precededBy`. */
  readonly weight: number
  /** The action that is put before it, with stack actions between the two. */
  readonly precededBy?: string
  /** Whether a host may be off meanwhile. Otherwise that host is started first. */
  readonly allowsOutage?: boolean
  run(cluster: Cluster, rng: Rng, stacks: readonly Stack[]): Promise<void>
  /** What the operator of each stack does afterwards. */
  recover?(stack: Stack, rng: Rng): Promise<void>
}

export const CLUSTER_ACTIONS: Readonly<Record<string, ClusterAction>> = {
  'host failure': { weight: 4, run: failHost },
  'prune all': { weight: 1, allowsOutage: true, run: (cluster, _, stacks) => pruneAll(cluster, stacks) },
  'new swarm': { weight: 2, run: newSwarm, recover: redeploy },
  'save state': { weight: 0, run: ({ driver }) => driver.saveState() },
  'older state': { weight: 2, precededBy: 'save state', run: ({ driver }) => driver.restoreState(), recover: redeploy },
  'rebuild state': { weight: 1, run: (cluster) => rebuild(cluster, []), recover: redeploy },
  'rebuild with volumes': { weight: 1, run: (cluster, _, stacks) => rebuild(cluster, stacks), recover: redeploy },
}

/** Powers off a worker. It stays off until an action needs all hosts, or the batch ends. */
async function failHost(cluster: Cluster, rng: Rng): Promise<void> {
  cluster.offHost = pick(rng, WORKERS)
  cluster.log('cluster', `${cluster.offHost} is powered off`)
  cluster.poweredOffMs = cluster.driver.clock.now()
  await cluster.driver.powerOff(cluster.offHost)
}

async function pruneAll(cluster: Cluster, stacks: readonly Stack[]): Promise<void> {
  const effects = await Promise.all(stacks.map((stack) => prune({ stack })))
  const outcome = await cluster.driver.run(parseCommand('volume prune --retired')!)
  for (const apply of effects) apply(outcome)
}

/** The workers would not accept a state of the former swarm, so the new one is saved at once. */
async function newSwarm({ driver }: Cluster): Promise<void> {
  await driver.newSwarm()
  await driver.saveState()
}

/** Rebuilds the cluster, with the volumes if there are `restored` stacks. Those that the output names may go back to a backup. */
async function rebuild(cluster: Cluster, restored: readonly Stack[]): Promise<void> {
  const { output } = await cluster.driver.rebuild({ withVolumes: restored.length > 0 })
  for (const stack of restored) {
    const lines = output.split('\n').filter((line) => line.includes(`${stack.name}_`))
    if (lines.length === 0) continue
    stack.log(lines.join('\n    '))
    for (const volume of stack.volumes) stack.model(volume).allow(stack.backupsOf(volume))
  }
}

/** Recovers the services that the managers still know, and deploys the stack file, sometimes with other labels. */
async function redeploy(stack: Stack, rng: Rng): Promise<void> {
  const release = rng.random() < 0.25 ? relabelled(rng, stack.release) : stack.release
  if (rng.random() < 0.7) await converge(stack, rng)
  await stack.deploy(release)
}
