// Whose lines a container or segment has, and whether a search wants them. Pure.
import { LogOrigin, type LogPolicy, type LogSelector, LogService } from '#proto'
import { matchesAnyStack, matchesStack } from '../../common/index.js'
import { isGatewayContainer } from '../../common/rules/gateway.js'
import type { ContainerView } from '../../engine/index.js'
import { TASK_LABEL } from '../task-label.js'

export type NamedContainer = Pick<ContainerView, 'id' | 'name' | 'config'>

/** The id of a container's task; "" if it has none. Any image can set the label, so the name has to agree. */
function taskIdOf({ name, config }: NamedContainer): string {
  const taskId = config.Labels?.[TASK_LABEL] ?? ''
  return name.endsWith(`.${taskId}`) ? taskId : ''
}

export const isTaskOrGateway = (container: NamedContainer): boolean =>
  isGatewayContainer(container) || taskIdOf(container) !== ''

/** Null unless the container is the gateway, or a task of one of the policy's services. */
export function originOf(container: NamedContainer, { services, nodeId, hostname }: LogPolicy): LogOrigin | null {
  const place = { nodeId, hostname, containerId: container.id }
  if (isGatewayContainer(container)) return LogOrigin.create({ ...place, service: LogService.create() })
  const taskId = taskIdOf(container)
  const service = services.find(({ id }) => id === container.config.Labels?.['com.docker.swarm.service.id'])
  if (!service || taskId === '') return null
  return LogOrigin.create({ ...place, service, taskId, taskName: container.name.slice(0, -`.${taskId}`.length) })
}

/** How much of a task's id the command prints. */
const SHORT_ID_LENGTH = 12

export function isSelected(selector: LogSelector, { service, taskId, nodeId, hostname }: LogOrigin): boolean {
  const { id, name, stack } = service!
  if (selector.serviceName !== '') return name === selector.serviceName
  if (selector.nodes.length > 0 && !selector.nodes.some((node) => node === nodeId || node === hostname)) return false
  if (id === '') return selector.isGateway
  if (!matchesAnyStack(selector.visibleStacks, stack) && !selector.visibleServiceIds.includes(id)) return false
  if (selector.stack !== '' && matchesStack(selector.stack, stack)) return true
  return [id, name, taskId, taskId.slice(0, SHORT_ID_LENGTH)].some((key) => selector.references.includes(key))
}
