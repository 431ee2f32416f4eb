import type { ComposeHost } from '../../common/api/compose-host.js'
import { isGeneratedHostname } from '../../common/rules/generated-hostname.js'
import type { Project } from '../../compose/index.js'
import { LABEL } from '../../compose/labels.js'
import { mapServices, serviceKey } from '../../compose/translate/index.js'

/** Gives each service the generated host name of the container that it takes over, if it has exactly one. Pure. */
export const withTakeoverHostnames = (project: Project, host: ComposeHost | null): Project =>
  mapServices(project, (service, name) => {
    const [container, ...others] = (host?.Containers ?? []).filter(
      ({ Labels }) => Labels[LABEL.isOneOff] !== 'True' && serviceKey(project, Labels[LABEL.service] ?? '') === name,
    )
    const InitialHostname = container?.Hostname || container?.ID.slice(0, 12) || ''
    if (others.length > 0 || service.hostname || !isGeneratedHostname(InitialHostname)) return service
    return { ...service, composeOptions: { ...service.composeOptions, InitialHostname } }
  })
