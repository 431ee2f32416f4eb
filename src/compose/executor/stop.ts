import type { EngineClient } from '../../common/api/engine-client.js'
import { type Container, containerName, LABEL, type Project } from '../index.js'
import { stop } from './engine.js'
import { runHooks } from './hooks.js'
import type { Reporter } from './reporter.js'
import { UP } from './run-table.js'

type First = 'dependents' | 'dependencies'

/**
 * The services that must be handled before each service. They come from the project's files or, without them, from the
 * labels of its containers.
 */
function before(project: Project | null, containers: readonly Container[], first: First): Map<string, Set<string>> {
  const out = new Map<string, Set<string>>()
  const add = (service: string, dependency: string): void => {
    const [one, other] = first === 'dependents' ? [dependency, service] : [service, dependency]
    out.getOrInsertComputed(one, () => new Set()).add(other)
  }
  if (project)
    for (const [name, s] of Object.entries({ ...project.disabled, ...project.services }))
      for (const d of Object.keys(s.depends_on ?? {})) add(name, d)
  else
    for (const c of containers)
      for (const d of (c.Labels[LABEL.dependencies] ?? '').split(','))
        if (d) add(c.Labels[LABEL.service]!, d.split(':')[0]!)
  return out
}

/** Calls `act` for each container, after it has finished for all containers of the services that come first. */
export async function inDependencyOrder(
  first: First,
  project: Project | null,
  containers: readonly Container[],
  act: (c: Container) => Promise<void>,
): Promise<void> {
  const after = before(project, containers, first)
  const done = new Map<string, Promise<void>>()
  const service = (name: string, chain: readonly string[]): Promise<void> => {
    const known = done.get(name)
    if (known) return known
    const work = async (): Promise<void> => {
      // Files cannot contain a dependency cycle, but edited labels can.
      const others = [...(after.get(name) ?? [])].filter((s) => !chain.includes(s))
      await Promise.all(others.map((s) => service(s, [...chain, name])))
      await Promise.all(containers.filter((c) => c.Labels[LABEL.service] === name).map(act))
    }
    const doing = work()
    done.set(name, doing)
    return doing
  }
  await Promise.all([...new Set(containers.map((c) => c.Labels[LABEL.service]!))].map((name) => service(name, [name])))
}

/** Stops all running containers, dependents first. `timeout` is in seconds. */
export async function stopAll(
  api: EngineClient,
  project: Project | null,
  containers: readonly Container[],
  o: { readonly timeout: number | undefined; readonly progress: Reporter },
): Promise<void> {
  await inDependencyOrder('dependents', project, containers, async (c) => {
    const resource = `Container ${containerName(c)}`
    if (!UP.includes(c.State)) return
    o.progress.report(resource, 'Stopping')
    // The container is stopped even if its hook fails.
    await runHooks(api, project?.services[c.Labels[LABEL.service]!]?.pre_stop, c.Id).catch((e: Error) =>
      o.progress.warn(`${containerName(c)}: ${e.message}`),
    )
    await stop(api, c, o.timeout)
    o.progress.report(resource, 'Stopped')
  })
}
