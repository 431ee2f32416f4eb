import { hiddenPaths, hiddenPathText } from '../../common/hidden-paths.js'
import { printable } from '../../common/printable.js'
import { type Api, ApiError } from '../api.js'

interface Spec {
  readonly Name: string
  readonly TaskTemplate: { readonly ContainerSpec: object }
}

interface TaskJson {
  readonly Status: { readonly State: string; readonly ContainerStatus?: { readonly ContainerID?: string } }
}

interface ContainerJson {
  readonly Mounts?: readonly { readonly Type: string; readonly Name?: string; readonly Destination: string }[]
}

/**
 * Warns if a service that has converged writes to an anonymous volume below one of its own. Only the node that runs a task
 * knows the image's volumes, so this inspects a container.
 */
export async function anonymousVolumeWarnings(api: Pick<Api, 'get'>, spec: Spec): Promise<string[]> {
  const { Mounts = [] } = spec.TaskTemplate.ContainerSpec as { Mounts?: { Type?: string; Target: string }[] }
  if (!Mounts.some((m) => m.Type === 'volume')) return []
  try {
    const filters = { service: [spec.Name], 'desired-state': ['running'] }
    const tasks = await api.get<TaskJson[]>('/tasks', { filters })
    const id = tasks.find((t) => t.Status.State === 'running')?.Status.ContainerStatus?.ContainerID
    if (!id) return []
    const container = await api.get<ContainerJson>(`/containers/${id}/json`)
    const mounts = (container.Mounts ?? []).map((m) => ({
      type: m.Type,
      name: m.Name ?? '',
      destination: m.Destination,
    }))
    const requested = Mounts.map((m) => m.Target)
    return hiddenPaths(mounts, requested).map((hidden) => printable(`${spec.Name}: ${hiddenPathText(hidden)}`))
  } catch (e) {
    // The task has just ended, or the engine cannot inspect containers of other nodes. The deploy has succeeded all the same.
    if (e instanceof ApiError) return []
    throw e
  }
}
