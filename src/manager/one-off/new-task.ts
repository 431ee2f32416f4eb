import {
  Annotations,
  type ContainerSpec,
  type CreateOneOffRequest,
  Endpoint,
  HealthConfig,
  type Mount,
  MountType,
  OneOffVolumes,
  Placement,
  type Service,
  Task,
  TaskState,
  TaskStatus,
  type Timestamp,
} from '#proto'
import { invalid } from '../../common/index.js'
import { secretVariables } from '../../common/rules/secret-env.js'
import { byCreation, desiredReplicas, isRunning, isWanted, networksOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { hasLocalData } from '../volume-model/index.js'

/**
 * Makes a one-off task from the service's present specification. It has none of the service's ports, domains and DNS
 * names, so it gets none of its requests. Pure. @throws invalid
 */
export function newOneOffTask(view: ReadView, service: Service, request: CreateOneOffRequest, now: Timestamp): Task {
  const spec = service.spec!
  const template = spec.task!
  checkSlot(view, service, request.slot)
  const slot = spec.mode?.replicated ? request.slot || firstSlot(view, service) : 0
  const container = containerOf(template.container!, request)
  const nodeId = requiredNode(view.tasksOfSlot(service.id, slot), container)
  const constraints = [...(template.placement?.constraints ?? []), ...(nodeId ? [`node.id==${nodeId}`] : [])]
  const user = request.caller?.user ?? ''
  return Task.create({
    id: request.taskId,
    oneOff: { serviceId: service.id, consoleSize: request.consoleSize, user },
    slot,
    spec: {
      ...template,
      container,
      placement: Placement.create({ ...template.placement, constraints, maxReplicas: 0 }),
      networks: networksOf(spec).map((network) => ({ ...network, aliases: [], addresses: [] })),
      logDriver: null,
    },
    // The output may be a dump of a database.
    logDriver: { name: 'none', options: {} },
    annotations: Annotations.create(),
    serviceAnnotations: spec.annotations,
    quotaConstraints: service.quotaConstraints,
    endpoint: Endpoint.create(),
    status: TaskStatus.create({ timestamp: now, state: TaskState.TASK_NEW, message: 'created' }),
    desiredState: TaskState.TASK_READY,
  })
}

/** Checks the value of --slot; 0 means any. @throws invalid `noSuchSlot` */
export function checkSlot(view: ReadView, service: Service, slot: number): void {
  if (slot === 0) return
  const name = service.spec?.annotations?.name
  if (!service.spec?.mode?.replicated)
    throw invalid('noSuchSlot', `service ${name} is not replicated: leave out --slot`)
  const isInRange = slot > 0 && slot <= Math.max(1, desiredReplicas(service))
  if (!isInRange && !view.tasksOfSlot(service.id, slot).some(isWanted))
    throw invalid('noSuchSlot', `service ${name} has no slot ${slot}: see \`shoal service ps ${name}\``)
}

/** The lowest slot in use. Scaling down may have removed slot 1. */
function firstSlot(view: ReadView, service: Service): number {
  const slots = view
    .tasksOfService(service.id)
    .filter(isWanted)
    .map(({ slot }) => slot)
  return slots.sort((a, b) => a - b)[0] ?? 1
}

function containerOf(spec: ContainerSpec, request: CreateOneOffRequest): ContainerSpec {
  const names = new Set(request.env.map(variableName))
  const secret = secretVariables(spec).find(({ name }) => names.has(name))
  if (secret) throw invalid('secretVariable', `variable ${secret.name} is set from a secret: leave it out of --env`)
  const compose = spec.host?.compose
  return {
    ...spec,
    command: request.entrypoint === null ? spec.command : [request.entrypoint],
    args: request.args,
    env: [...spec.env.filter((entry) => !names.has(variableName(entry))), ...request.env.map(escapeTemplate)],
    user: request.user || spec.user,
    dir: request.dir || spec.dir,
    tty: request.tty,
    openStdin: request.openStdin,
    hostname: '',
    healthcheck: HealthConfig.create({ test: ['NONE'] }),
    mounts: spec.mounts.flatMap((mount) => mountOf(mount, request.volumes)),
    host: compose
      ? {
          ...spec.host!,
          compose: { ...compose, recovery: null, preStart: [], postStart: [], preStop: [], resolvesToSelf: false },
        }
      : spec.host,
  }
}

const variableName = (entry: string): string => entry.split('=')[0]!

/** Nodes expand templates in a task's environment. */
const escapeTemplate = (text: string): string => text.replaceAll('{{', '{{"{{"}}')

function mountOf(mount: Mount, volumes: OneOffVolumes): Mount[] {
  if (!isSharedMount(mount) || volumes === OneOffVolumes.VOLUMES_AS_SERVICE) return [mount]
  return volumes === OneOffVolumes.VOLUMES_NONE ? [] : [{ ...mount, readonly: true }]
}

/**
 * Returns the node of the slot's task if the container needs what is there: files, a volume that is attached to it, or
 * another service's namespaces. Otherwise "".
 */
function requiredNode(slot: readonly Task[], { mounts, host }: ContainerSpec): string {
  const joinsNamespace = host?.compose?.networkService || host?.compose?.pidService || host?.compose?.ipcService
  const shared = mounts.filter(isSharedMount)
  const tasks = slot.filter((task) => task.status?.container).sort(byCreation)
  const running = tasks.findLast((task) => isRunning(task) && isWanted(task))
  if (running) return joinsNamespace || shared.length > 0 ? running.nodeId : ''
  // The scheduler finds the home of a volume, which may have moved since.
  const last = tasks.at(-1)
  const hasData = shared.some((mount) => hasLocalData({ ...mount, readonly: false }))
  return last?.volumes.length === 0 && (joinsNamespace || hasData) ? last.nodeId : ''
}

/** Whether the mount has the same files as in the service's tasks: a named volume or a bind mount. */
const isSharedMount = ({ source, type }: Mount): boolean =>
  source !== '' && (type === MountType.VOLUME || type === MountType.BIND)
