import { realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { conflict } from '../../common/errors.js'
import type { ContainerSource, Kind, Skipped } from '../contract.js'
import { type Api, createBody, type Info, readState } from '../daemon-api.js'
import { millisOf } from '../files.js'
import { makePlan, skippedOf } from '../plan.js'
import { matchesReference, referencedContainers } from '../references.js'
import { runPlan } from '../run.js'
import { neededBytes, type Space, spaceOf, stepBytes } from '../sizes.js'
import type { ShoalState, Step } from '../step.js'
import { type DockerRoot, findDockerRoot } from './data-root.js'
import { readDocker } from './inventory.js'
import { dockerdOf, isContainerProcess } from './processes.js'

/** The options of `shoal migrate docker`. */
export interface MigrateOptions {
  /** The data root of dockerd; null to use the one in its settings. */
  readonly from: string | null
  readonly only: readonly Kind[]
  readonly names: readonly string[]
  readonly rename: boolean
  /** Whether only a plan is made. dockerd may run meanwhile. */
  readonly isDry: boolean
}

/** A plan, with everything that is needed to execute it. */
export interface PreparedMigration {
  readonly root: DockerRoot
  readonly engine: string
  readonly state: ShoalState
  readonly steps: readonly { readonly step: Step; readonly bytes: number }[]
  readonly left: readonly Skipped[]
  readonly space: Space
  readonly neededBytes: number
  /** Where Shoal keeps its data. */
  readonly dataRoot: string
}

/** Reads both engines and decides what to do. Changes neither. */
export async function prepare(api: Api, o: MigrateOptions): Promise<PreparedMigration> {
  const root = await findDockerRoot(o.from)
  if (!o.isDry) await refuseWhileRunning(root.path)
  const all = await readDocker(root)
  if (!o.isDry)
    for (const p of all.processes)
      if (await isContainerProcess(p.pid, p.id))
        throw conflict(
          'containerRuns',
          `the container ${p.name} of docker still runs, without its dockerd (process ${p.pid}): start dockerd, stop the container with "docker stop ${p.name}", and stop dockerd again`,
        )
  const info = await api.get<Info>('/info')
  const state = await readState(api, info)
  const refusals = await refusalsOf(
    api,
    all.containers.filter((c) => !state.containers.has(c.id)),
  )
  const isSwitched = await hasSwitched(root, info)
  const steps: { step: Step; bytes: number }[] = []
  for (const step of makePlan(all, state, { ...o, refusals, isSwitched }))
    steps.push({ step, bytes: await stepBytes(step) })
  const space = await spaceOf(info.DockerRootDir, join(root.path, 'network/files/local-kv.db'))
  return {
    root,
    engine: all.engine,
    state,
    steps,
    left: skippedOf(all, o),
    space,
    neededBytes: neededBytes(steps, space),
    dataRoot: info.DockerRootDir,
  }
}

/**
 * A revert takes the host out of Shoal's swarm and unmasks dockerd, and Shoal's volumes are outdated from then on. Only the
 * data root of this host's dockerd has been switched, and not a copy from elsewhere.
 */
async function hasSwitched(root: DockerRoot, { Swarm }: Info): Promise<boolean> {
  const isMasked = (await realpath('/etc/systemd/system/docker.service').catch(() => '')) === '/dev/null'
  if (!isMasked || Swarm?.LocalNodeState === 'inactive') return false
  return (await findDockerRoot(null).catch(() => root)).path === root.path
}

async function refuseWhileRunning(root: string): Promise<void> {
  const pid = await dockerdOf(root)
  if (pid !== null)
    throw conflict(
      'dockerRuns',
      `dockerd (process ${pid}) uses ${root}: stop it first, with "systemctl stop docker.socket docker.service" or "kill ${pid}"; --dry-run shows the plan meanwhile`,
      { pid },
    )
}

/** Why the engine would refuse containers, by id. It is asked before anything is copied. */
async function refusalsOf(api: Api, containers: readonly ContainerSource[]): Promise<Map<string, string>> {
  const refusals = new Map<string, string>()
  for (const c of containers)
    await api.post('/shoal/containers/check', { body: createBody(c) }).catch((e: Error & { status?: number }) => {
      if (e.status !== 400) throw e
      refusals.set(c.id, e.message.replace('Error response from daemon: ', ''))
    })
  return refusals
}

/** Executes the plan. Returns how many objects could not be migrated. */
export async function migrate(
  api: Api,
  p: PreparedMigration,
  o: Pick<Parameters<typeof runPlan>[2], 'onBegin' | 'onBytes' | 'onEnd'>,
): Promise<number> {
  return runPlan(
    api,
    p.steps.map((s) => s.step),
    { ...o, engine: p.engine, state: p.state, check: () => refuseWhileRunning(p.root.path) },
  )
}

/**
 * Starts the containers that would start with dockerd, unless they have run here already, and before them those that
 * they need. Yields each name, with the reason if it failed.
 */
export async function* startContainers(
  api: Api,
  p: PreparedMigration,
): AsyncGenerator<{ readonly name: string; readonly reason: string | null }> {
  const here = p.steps.flatMap(({ step }) =>
    step.kind === 'containers' && step.action !== 'left' ? [step.container] : [],
  )
  const wanted = new Set<ContainerSource>()
  const want = (c: ContainerSource): void => {
    if (wanted.has(c)) return
    wanted.add(c)
    for (const reference of referencedContainers(c)) here.filter((x) => matchesReference(x, reference)).forEach(want)
  }
  here.filter((c) => c.startsWithEngine).forEach(want)
  // The list is in the order in which containers need each other.
  for (const { id, name, state } of here.filter((c) => wanted.has(c)))
    try {
      const { State } = await api.get<{ State: { Running: boolean; StartedAt: string } }>(`/containers/${id}/json`)
      if (State.Running || millisOf(State.StartedAt) !== state.startedMs) continue
      await api.post(`/containers/${id}/start`)
      yield { name, reason: null }
    } catch (e) {
      yield { name, reason: (e as Error).message.replace('Error response from daemon: ', '') }
    }
}
