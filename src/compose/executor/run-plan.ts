import { ApiError, type EngineClient } from '../../common/api/engine-client.js'
import { Exit } from '../../common/exit.js'
import { readFileText } from '../../common/file-text.js'
import {
  type Container,
  type Containers,
  containerBody,
  containerName,
  imageOf,
  injectedFiles,
  LABEL,
  type Plan,
  type Project,
  type Step,
} from '../index.js'
import type { ContainerWatcher } from './container-watcher.js'
import { dependencyWaiter } from './dependencies.js'
import { createNetwork, createVolume, type Image, idsOf, inject, remove, stop } from './engine.js'
import { type HookOutput, runHooks } from './hooks.js'
import { runPreStart } from './pre-start.js'
import type { Reporter } from './reporter.js'

/** What is needed to carry out a plan. */
export interface Run {
  readonly api: EngineClient
  readonly project: Project
  readonly images: ReadonlyMap<string, Image>
  readonly progress: Reporter
  readonly states: ContainerWatcher
  readonly timeout: number | undefined
  readonly renewsAnonymousVolumes: boolean
  readonly envFiles: readonly string[]
  readonly warn: (text: string) => void
  /** Runs a step's requests once fewer than the allowed number of steps are running. */
  readonly limited?: (work: () => Promise<unknown>) => Promise<unknown>
  /** Called before a container starts, so that the caller can attach to it and misses no output. */
  readonly beforeStart: (id: string, name: string, service: string) => Promise<void>
  /** Wraps the request that starts or restarts a container, so that the caller can wait for it, or refuse to send it. */
  readonly aroundStart?: (send: () => Promise<unknown>) => Promise<unknown>
  /** Where the output of a container's hooks is shown, if anywhere. */
  readonly hookOutput?: (name: string, service: string) => HookOutput | undefined
}

interface StepContext extends Run {
  readonly version: string
  /** Stops a container. Several steps may ask for that, and it gets one signal. */
  readonly stopOnce: (container: Container) => Promise<void>
}

/** The error of a step that was skipped because an earlier one failed. Only the error of that one is reported. */
class StepSkipped extends Error {}

/**
 * Carries out a plan. Each step begins as soon as those that it waits for are done. Resolves with the ids of the
 * services' containers, by name.
 *
 * @throws the first error, once all other steps have ended
 */
export async function runPlan(run: Run, plan: Plan): Promise<Map<string, string>> {
  const ids = new Map(plan.kept.map((c) => [containerName(c), c.Id]))
  const services = new Map(plan.kept.map((c) => [containerName(c), c.Labels[LABEL.service]!]))
  for (const s of plan.steps) {
    if (s.do === 'create') services.set(s.name, s.service)
    if (s.do !== 'rename') continue
    ids.delete(containerName(s.container))
    services.delete(containerName(s.container))
    ids.set(s.name, s.container.Id)
    services.set(s.name, s.container.Labels[LABEL.service]!)
  }
  const done = new Map<string, Promise<void>>()
  const waits = dependencyWaiter({
    ...run,
    containers: (service) => [...ids].filter(([name]) => services.get(name) === service),
  })
  const stops = new Map<string, Promise<void>>()
  const stopOnce = (container: Container): Promise<void> =>
    stops.getOrInsertComputed(container.Id, () => stop(run.api, container, run.timeout))
  for (const step of plan.steps) {
    const work = async (): Promise<void> => {
      const before = await Promise.allSettled(step.after.map((id) => done.get(id)))
      if (before.some((b) => b.status === 'rejected')) throw new StepSkipped()
      await perform({ ...run, version: plan.version, stopOnce }, step, ids, services, waits)
    }
    // A step can come before one that it waits for, so `done` must be complete before the first step begins.
    done.set(step.id, Promise.resolve().then(work))
  }
  const ends = await Promise.allSettled(done.values())
  const errors = ends.flatMap((e) =>
    e.status === 'rejected' && !(e.reason instanceof StepSkipped) ? [e.reason as Error] : [],
  )
  if (errors.length > 1) for (const e of errors.slice(1)) run.warn(e.message)
  if (errors[0]) throw errors[0]
  return ids
}

async function perform(
  run: StepContext,
  s: Step,
  ids: Map<string, string>,
  services: ReadonlyMap<string, string>,
  waits: (service: string) => Promise<void>,
): Promise<void> {
  const { api, progress, timeout, project } = run
  const withProgress = async (
    resource: string,
    before: string,
    after: string,
    work: () => Promise<unknown>,
  ): Promise<void> => {
    progress.report(resource, before)
    try {
      await (run.limited?.(work) ?? work())
    } catch (e) {
      progress.report(resource, 'Error')
      throw 'service' in s ? withLocation(project, s.service, e) : e
    }
    progress.report(resource, after)
  }
  switch (s.do) {
    case 'createNetwork':
      return withProgress(`Network ${s.network.name}`, 'Creating', 'Created', () => createNetwork(api, s.network))
    case 'createVolume':
      return withProgress(`Volume "${s.volume.name}"`, 'Creating', 'Created', () => createVolume(api, s.volume))
    case 'remove':
      return withProgress(`Container ${s.name}`, 'Stopping', 'Removed', () =>
        stop(api, s.container, timeout).then(() => remove(api, s.container, false)),
      )
    case 'rename':
      return withProgress(`Container ${s.name}`, 'Renaming', 'Renamed', () => rename(api, s.container.Id, s.name))
    case 'create':
      return s.replaces
        ? withProgress(`Container ${s.name}`, 'Recreate', 'Recreated', () =>
            recreate(run, s, s.replaces!, ids, services),
          )
        : withProgress(`Container ${s.name}`, 'Creating', 'Created', () => create(run, s, s.name, ids, services))
    case 'preStart':
      await waits(s.service)
      return runPreStart({ ...run, containers: containersOf(ids, services) }, s.service, s.runs)
    default: {
      await waits(s.service)
      const id = ids.get(s.name)!
      const isRestart = s.do === 'restart'
      // An interrupted `up` may have created the container, but not copied its secrets and configs into it.
      if (s.container?.State === 'created') await inject(api, id, injectedFiles(project, project.services[s.service]!))
      await run.states.awaitEvents(id)
      await run.beforeStart(id, s.name, s.service)
      return withProgress(
        `Container ${s.name}`,
        isRestart ? 'Restarting' : 'Starting',
        isRestart ? 'Restarted' : 'Started',
        async () => {
          const send = (): Promise<unknown> => {
            run.states.apply({ type: s.do, id })
            return api.post(`/containers/${id}/${s.do}`, { query: isRestart ? { t: timeout } : {} })
          }
          await (run.aroundStart?.(send) ?? send())
          const { post_start } = run.project.services[s.service]!
          if (post_start) await runHooks(api, post_start, id, run.hookOutput?.(s.name, s.service))
        },
      )
    }
  }
}

/** Adds the source location to a daemon error: that of the service or, if a port is in use, of the port. */
function withLocation(p: Project, service: string, e: unknown): unknown {
  if (!(e instanceof ApiError) || e.status < 400) return e
  const ports = p.services[service]!.ports ?? []
  const taken = ports.findIndex((port) => port.published && new RegExp(`:${port.published}\\b`).test(e.message))
  return new Exit(1, p.withLocation(['services', service, ...(taken < 0 ? [] : ['ports', taken])], e.message))
}

const rename = (api: EngineClient, id: string, name: string): Promise<unknown> =>
  api.post(`/containers/${id}/rename`, { query: { name } })

const containersOf =
  (ids: ReadonlyMap<string, string>, services: ReadonlyMap<string, string>): Containers =>
  (service) =>
    [...services].filter(([, of]) => of === service).map(([name]) => ({ name, id: ids.get(name) ?? null }))

type Create = Extract<Step, { do: 'create' }>

async function create(
  run: StepContext,
  s: Create,
  as: string,
  ids: Map<string, string>,
  services: ReadonlyMap<string, string>,
): Promise<string> {
  const { project, api } = run
  const name = imageOf(project, s.service)
  const image = run.images.get(name)!
  const body = containerBody(project, {
    service: s.service,
    number: s.number,
    name: s.name,
    image: { name, id: image.Id, volumes: Object.keys(image.Config?.Volumes ?? {}) },
    replaces: run.renewsAnonymousVolumes && s.replaces ? { ...s.replaces, Mounts: [] } : s.replaces,
    containers: containersOf(ids, services),
    imageIds: idsOf(run.images),
    oneOff: null,
    version: run.version,
    envFiles: run.envFiles,
    readFile: readFileText,
  })
  const files = injectedFiles(project, project.services[s.service]!)
  const created = await api.post<{ Id: string; Warnings: string[] | null }>('/containers/create', {
    query: { name: as, platform: project.services[s.service]!.platform ?? project.platform },
    body,
  })
  for (const w of created.Warnings ?? []) run.warn(`${s.service}: ${w}`)
  ids.set(s.name, created.Id)
  await inject(api, created.Id, files)
  return created.Id
}

/** Replaces a container. The new one is created first, so that the old one keeps running if the settings are wrong. */
async function recreate(
  run: StepContext,
  s: Create,
  old: Container,
  ids: Map<string, string>,
  services: ReadonlyMap<string, string>,
): Promise<void> {
  const id = await create(run, s, `${old.Id.slice(0, 12)}_${s.name}`, ids, services)
  for (const containers of [...(s.stopsFirst ?? []), [old]]) await Promise.all(containers.map(run.stopOnce))
  await remove(run.api, old, false)
  await rename(run.api, id, s.name)
}
