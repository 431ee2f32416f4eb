// The keys with which a check describes an object of the swarm.
import type { NodeJson } from '../../common/api/node.js'
import type { ServiceJson } from '../../common/api/service.js'
import type { TaskJson } from '../../common/api/task.js'
import { parseSize } from '../../common/size.js'
import type { Value } from '../file.js'
import { meetsConstraints } from './constraints.js'
import { type DataJson, hostText, type LabState, type SwarmState } from './state.js'
import { counted, oneOf, readCount, requireTrue, verbatim } from './values.js'

/** The state of a lab whose swarm answers. */
export interface Context extends LabState {
  readonly swarm: SwarmState
}

/** Says what is wrong with an object, or returns false. */
export type Rule<T> = (object: T, name: string, context: Context) => string | false

/** By key: reads its value. */
export type RuleReaders<T> = Readonly<Record<string, (value: Value) => Rule<T>>>

/** The values at a path. A list stands for each of its items, and a key may have dots, as those of labels do. */
function valuesAt(object: unknown, path: string): unknown[] {
  if (Array.isArray(object)) return object.flatMap((item) => valuesAt(item, path))
  if (path === '') return [object]
  return Object.entries(object ?? {}).flatMap(([key, value]) =>
    `${path}.`.startsWith(`${key}.`) ? valuesAt(value, path.slice(key.length + 1)) : [],
  )
}

/** The paths of the fields that have a text in their value or in one of their keys. */
function pathsWith(text: string, object: unknown, path: string): string[] {
  if (Array.isArray(object)) return object.flatMap((item) => pathsWith(text, item, path))
  if (typeof object !== 'object') return String(object).includes(text) ? [path] : []
  return Object.entries(object ?? {}).flatMap(([key, value]) =>
    key.includes(text) ? path : pathsWith(text, value, `${path}.${key}`),
  )
}

/** Compares fields of `inspect`. */
export function readInspect(value: Value): Rule<object> {
  const fields = value.entries().map(([path, wanted]) => [path.replace(/^\./, ''), verbatim(wanted)] as const)
  return (object, name) => {
    for (const [path, wanted] of fields) {
      const found = valuesAt(object, path).map((item) => (typeof item === 'string' ? item : JSON.stringify(item)))
      if (!found.includes(wanted)) return `${path} of ${name} is ${found.join(', ') || 'not set'}, not ${wanted}`
    }
    return false
  }
}

const isNew = ({ CreatedAt }: { readonly CreatedAt: string }, { startMs }: Context): boolean =>
  Date.parse(CreatedAt) > startMs

const readOriginal = (value: Value): Rule<{ readonly CreatedAt: string }> => {
  requireTrue(value)
  return (object, name, context) =>
    isNew(object, context) && `${name} was replaced by a new one: start the exercise again, and keep it`
}

export const SWARM_RULES: RuleReaders<SwarmState['cluster']> = {
  original: readOriginal,
  nodes(value) {
    const count = readCount(value)
    const text = (node: NodeJson): string => `${node.Description.Hostname} (${node.Status.State})`
    return (_, name, { swarm: { nodes } }) =>
      !count.fits(nodes.length) &&
      `${name} has ${counted(nodes.length, 'node')}, not ${count.text}: ${nodes.map(text).sort().join(', ')}`
  },
  autolock(value) {
    const isWanted = value.boolean()
    return ({ Spec }) =>
      Boolean(Spec.EncryptionConfig?.AutoLockManagers) !== isWanted && `autolock is ${isWanted ? 'off' : 'on'}`
  },
  inspect: readInspect,
}

/** The swarm keeps the node of a host that has left it, with the role that it had. */
const hasLeft = (name: string, { hosts }: Context): string | false =>
  hosts.some((host) => host.name === name && host.state === 'up' && host.role === '') &&
  `${name} has left the swarm, which still lists its old node`

/** A node is ready if its host is up too: the swarm notices a failure only after some seconds. */
export const nodeInState =
  (wanted: 'ready' | 'down'): Rule<NodeJson> =>
  ({ Status, ManagerStatus }, name, context) => {
    const left = wanted === 'ready' && hasLeft(name, context)
    if (left) return left
    const host = context.hosts.find((h) => h.name === name)
    if (wanted === 'ready' && host && host.state !== 'up') return hostText(host)
    if (Status.State !== wanted) return `the swarm lists ${name} as ${Status.State}, not ${wanted}`
    if (wanted === 'down') return false
    return (ManagerStatus?.Reachability ?? 'reachable') !== 'reachable' && `the manager ${name} is unreachable`
  }

export const NODE_RULES: RuleReaders<NodeJson> = {
  state(value) {
    const wanted = oneOf(value, ['ready', 'down', 'any'])
    return wanted === 'any' ? () => false : nodeInState(wanted)
  },
  role(value) {
    const role = oneOf(value, ['manager', 'worker'])
    return ({ Spec, ManagerStatus }, name, context) =>
      hasLeft(name, context) ||
      (Spec.Role === role
        ? Boolean(ManagerStatus) !== (role === 'manager') && `${name} is still becoming a ${role}`
        : `${name} is a ${Spec.Role}, not a ${role}`)
  },
  availability(value) {
    const wanted = oneOf(value, ['active', 'pause', 'drain'])
    return ({ Spec }, name) =>
      Spec.Availability !== wanted && `the availability of ${name} is ${Spec.Availability}, not ${wanted}`
  },
  version(value) {
    const ending = verbatim(value)
    return ({ Description: { Engine } }, name) =>
      !Engine.EngineVersion.endsWith(ending) && `${name} has the version ${Engine.EngineVersion}`
  },
  inspect: readInspect,
}

export interface RunningTask {
  readonly task: TaskJson
  readonly host: string
}

/** The tasks of a service that run and are meant to, without those that the swarm still lists on a host that is off. */
export function runningTasks({ ID }: ServiceJson, { swarm, hosts }: Context): RunningTask[] {
  return swarm.tasks.flatMap((task) => {
    if (task.ServiceID !== ID || task.DesiredState !== 'running' || task.Status.State !== 'running') return []
    const host = swarm.nodes.find((node) => node.ID === task.NodeID)?.Description.Hostname ?? ''
    return hosts.some(({ name, state }) => name === host && state === 'off') ? [] : { task, host }
  })
}

const UNFINISHED_UPDATES: Readonly<Record<string, string>> = {
  updating: 'is still being updated',
  paused: 'has an update that failed and is paused',
  rollback_started: 'is still being rolled back',
  rollback_paused: 'has a rollback that failed and is paused',
}

/** What every service of a check has to be: running all its tasks, with no update left to do. */
export const serviceRuns: Rule<ServiceJson> = (service, name, context) => {
  const update = UNFINISHED_UPDATES[service.UpdateStatus?.State ?? '']
  const advice = `see "shoal service ps ${name}"`
  const hasPendingTask = context.swarm.tasks.some(
    ({ ServiceID, DesiredState, Status }) =>
      ServiceID === service.ID && ['ready', 'running'].includes(DesiredState) && Status.State === 'pending',
  )
  if (update) return `${name} ${update}${hasPendingTask ? ', and has a pending task' : ''}: ${advice}`
  const desired = service.ServiceStatus?.DesiredTasks ?? 0
  const running = runningTasks(service, context).length
  return running < desired && `${name} runs ${running} of ${counted(desired, 'task')}: ${advice}`
}

const imageName = (reference = ''): string => reference.replace(/(:latest)?(@.*)?$/, '')

/** For a list of names that a service has to have all of. */
const readNames =
  (namesOf: (service: ServiceJson, context: Context) => readonly unknown[], lacks: string) =>
  (value: Value): Rule<ServiceJson> => {
    const wanted = value.list().map(verbatim)
    return (service, name, context) => {
      const missing = wanted.filter((item) => !namesOf(service, context).includes(item))
      return missing.length > 0 && `${name} ${lacks} ${missing.join(', ')}`
    }
  }

export const SERVICE_RULES: RuleReaders<ServiceJson> = {
  original: readOriginal,
  replicas(value) {
    const count = readCount(value)
    return ({ ServiceStatus }, name) => {
      const desired = ServiceStatus?.DesiredTasks ?? 0
      return !count.fits(desired) && `${name} has ${counted(desired, 'replica')}, not ${count.text}`
    }
  },
  image(value) {
    const wanted = imageName(verbatim(value))
    return ({ Spec }, name) => {
      const image = imageName(Spec.TaskTemplate?.ContainerSpec?.Image)
      return image !== wanted && `${name} has the image ${image}, not ${wanted}`
    }
  },
  networks: readNames(({ Spec }, { swarm }) => {
    const targets = (Spec.TaskTemplate?.Networks ?? []).map(({ Target }) => Target)
    return swarm.networks.filter(({ Id, Name }) => targets.includes(Id) || targets.includes(Name)).map((n) => n.Name)
  }, 'is not attached to the network'),
  secrets: readNames(
    ({ Spec }) => (Spec.TaskTemplate?.ContainerSpec?.Secrets ?? []).map(({ SecretName }) => SecretName),
    'does not get the secret',
  ),
  'runs-on': readNames((service, context) => runningTasks(service, context).map(({ host }) => host), 'has no task on'),
  'not-on'(value) {
    const hosts = value.list().map(verbatim)
    return (service, name, context) => {
      const used = hosts.filter((host) => runningTasks(service, context).some((task) => task.host === host))
      return used.length > 0 && `${name} has a task on ${used.join(', ')}`
    }
  },
  'constraints-exclude'(value) {
    const hosts = value.list().map(verbatim)
    return ({ Spec }, name, { swarm }) => {
      const constraints = Spec.TaskTemplate?.Placement?.Constraints ?? []
      if (constraints.length === 0) return `${name} has no placement constraint`
      const allowed = hosts.filter((host) =>
        swarm.nodes.some((node) => node.Description.Hostname === host && meetsConstraints(node, constraints)),
      )
      return allowed.length > 0 && `the constraints of ${name} still allow ${allowed.join(', ')}`
    }
  },
  'spec-without'(value) {
    const text = verbatim(value)
    // The message leaves the text out, since finding it can be a part of the task.
    return ({ Spec }, name) => {
      const paths = pathsWith(text, Spec, 'Spec')
      return paths.length > 0 && `${name} still has it in ${[...new Set(paths)].join(', ')}`
    }
  },
  'original-tasks'(value) {
    requireTrue(value)
    return (service, name, context) =>
      runningTasks(service, context).some(({ task }) => isNew(task, context)) &&
      `tasks of ${name} were replaced: start the exercise again, and keep them running`
  },
  inspect: readInspect,
}

export const CONFIG_RULES: RuleReaders<DataJson> = {
  'min-size'(value) {
    const minBytes =
      parseSize(verbatim(value)) ?? value.at.fail(`invalid size "${verbatim(value)}": use one such as 300k`)
    return ({ Spec }, name) => {
      const bytes = Buffer.byteLength(Spec.Data ?? '', 'base64')
      return bytes < minBytes && `${name} has ${counted(bytes, 'byte')}, and needs at least ${minBytes}`
    }
  },
  inspect: readInspect,
}
