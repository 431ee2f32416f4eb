import { ApiError, type EngineClient } from '../../common/api/engine-client.js'
import { Exit } from '../../common/exit.js'
import { hookContainerBody } from '../container.js'
import { type Container, type Containers, injectedFiles, LABEL, type Project } from '../index.js'
import type { PreStartRun } from '../pre-start.js'
import { inject, remove } from './engine.js'
import { type HookOutput, showOutput } from './hooks.js'
import type { Reporter } from './reporter.js'

/** What hooks need. `Run` describes the optional members. */
export interface PreStartContext {
  readonly api: EngineClient
  readonly project: Project
  readonly progress: Reporter
  readonly containers: Containers
  readonly aroundStart?: (send: () => Promise<unknown>) => Promise<unknown>
  readonly hookOutput?: (name: string, service: string) => HookOutput | undefined
}

/**
 * Runs `pre_start` hooks one after another, each in its own container. That of a failed hook is kept for its log, until
 * the next attempt or `down`.
 *
 * @throws Exit for the first one that fails, with the last line that it wrote
 */
export async function runPreStart(
  context: PreStartContext,
  service: string,
  runs: readonly PreStartRun[],
): Promise<void> {
  const { api, project, progress } = context
  if (runs.length === 0) return
  const earlier = await hookContainers(api, project.name)
  await removeHookContainers(
    api,
    earlier.filter((c) => c.Labels[LABEL.service] === service),
  )
  for (const run of runs) {
    const resource = `Container ${run.container} pre_start[${run.index}]`
    progress.report(resource, 'Waiting')
    try {
      await runHook(context, service, run)
    } catch (e) {
      progress.report(resource, 'Error')
      throw new Exit(1, project.withLocation(['services', service, 'pre_start', run.index], (e as Error).message))
    }
    progress.report(resource, 'Exited')
  }
}

async function runHook(context: PreStartContext, service: string, run: PreStartRun): Promise<void> {
  const { api, project } = context
  const s = project.services[service]!
  let id = ''
  const start = async (): Promise<void> => {
    const created = await api.post<{ Id: string }>('/containers/create', {
      query: { platform: (s.pre_start![run.index]!.image ? undefined : s.platform) ?? project.platform },
      body: hookContainerBody(project, service, run, context.containers),
    })
    id = created.Id
    try {
      await inject(api, id, injectedFiles(project, s))
      await api.post(`/containers/${id}/start`)
    } catch (e) {
      await removeHookContainers(api, [{ Id: id }])
      throw e
    }
  }
  await (context.aroundStart?.(start) ?? start())
  const lastLine = await followLog(api, id, context.hookOutput?.(`${service} pre_start[${run.index}]`, service))
  const { StatusCode } = await api.post<{ StatusCode: number }>(`/containers/${id}/wait`)
  if (StatusCode !== 0)
    throw new Error(
      `exited with code ${StatusCode}${lastLine && `: ${lastLine}`} (for its output: shoal logs ${id.slice(0, 12)})`,
    )
  await removeHookContainers(api, [{ Id: id }])
}

/** Returns the last line. */
async function followLog(api: EngineClient, id: string, to: HookOutput | undefined): Promise<string> {
  try {
    const query = { stdout: true, stderr: true, follow: true }
    return await showOutput(await api.stream('GET', `/containers/${id}/logs`, { query }), to)
  } catch (e) {
    // The daemon's log driver may keep no log. The exit code decides all the same.
    if (e instanceof ApiError) return ''
    throw e
  } finally {
    to?.out.end()
    to?.err.end()
  }
}

/** The containers of a project's hooks that are running or have failed, also those of docker compose. */
export const hookContainers = (api: EngineClient, project: string): Promise<Container[]> =>
  api.get('/containers/json', {
    all: true,
    filters: { label: [`${LABEL.project}=${project}`, `${LABEL.hook}=pre_start`] },
  })

/** Also removes their own anonymous volumes. Without `Mounts`, `remove` leaves those of the service. */
export async function removeHookContainers(
  api: EngineClient,
  containers: readonly Pick<Container, 'Id'>[],
): Promise<void> {
  await Promise.all(containers.map(({ Id }) => remove(api, { Id }, true)))
}

/** Ends the running hooks of the project's selected services. */
export async function cancelPreStart(api: EngineClient, project: Project): Promise<void> {
  if (!Object.values(project.services).some((s) => s.pre_start?.length)) return
  const all = await hookContainers(api, project.name)
  await removeHookContainers(
    api,
    all.filter((c) => c.State !== 'exited' && c.Labels[LABEL.service]! in project.services),
  )
}
