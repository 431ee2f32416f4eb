import type { TakeoverPlan } from '../../common/api/project-plan.js'
import type { Project } from '../../compose/index.js'
import { mapServices, serviceKey } from '../../compose/translate/index.js'

/** Gives each service the generated host name of the container that it takes over. Pure. */
export function withTakeoverHostnames(project: Project, takeover: TakeoverPlan | null): Project {
  const entries = Object.entries(takeover?.ContainerHostnames ?? {})
  const byKey = new Map(entries.map(([name, hostname]) => [serviceKey(project, name), hostname]))
  return mapServices(project, (service, key) => {
    const InitialHostname = byKey.get(key)
    if (!InitialHostname || service.hostname) return service
    return { ...service, composeOptions: { ...service.composeOptions, InitialHostname } }
  })
}
