import type { Service } from '#proto'
import { isGeneratedHostname } from '../../common/rules/generated-hostname.js'
import type { ServiceChange } from '../feature/index.js'
import { badSpec, constantHostname, stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'

/**
 * Stores a service's constant host name. A copy's new service gets that of its source. The initial one of a takeover
 * is moved out of the specification, so that later deploys see no difference. @throws invalid `badSpec`
 */
export function withStoredHostname(view: ReadView, { old, next }: ServiceChange): Service {
  const initial = next.spec?.task?.container?.host?.compose?.initialHostname ?? ''
  if (initial !== '' && !isGeneratedHostname(initial))
    throw badSpec(`invalid InitialHostname ${JSON.stringify(initial)}: use 12 hexadecimal digits, or set Hostname`)
  const service = initial === '' ? next : withoutInitialHostname(next)
  if (service.hostname !== '') return service
  const copy = old ? null : view.get('projectRecord', stackOf(service.spec))?.copy
  const copied = copy?.hostnames[service.spec?.annotations?.name ?? '']
  if (copied) return { ...service, hostname: copied, hostnameSource: copy.source }
  // The old specification comes first, since its task loses the name if the service gets more replicas.
  const hostname = initial || (old && constantHostname(view, old)) || constantHostname(view, service)
  return hostname === '' ? service : { ...service, hostname }
}

function withoutInitialHostname(service: Service): Service {
  const task = service.spec!.task!
  const host = task.container!.host!
  const container = { ...task.container!, host: { ...host, compose: { ...host.compose!, initialHostname: '' } } }
  return { ...service, spec: { ...service.spec!, task: { ...task, container } } }
}
