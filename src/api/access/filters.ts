// Decides what a viewer or deployer gets of each response. A filter takes the JSON that an admin would get.

import type { ChangedObjects } from '../../common/api/changes.js'
import type {
  AnyVolumeFields,
  BackupFields,
  BackupListFields,
  ChangesFields,
  ContainerFields,
  DomainFields,
  GatewayFields,
  GatewaySpecFields,
  NetworkFields,
  PayloadUpdateFields,
  PayloadVersionFields,
  ProblemFields,
  SpecObjectFields,
  StatsFields,
  StatusFields,
  VerboseNetworkFields,
  VolumeListFields,
} from '../../common/api/filtered-json.js'
import { STACK_LABEL } from '../../common/index.js'
import type { OptionalLabels } from '../../common/rules/labels.js'
import { PROBLEM_KINDS, PROBLEMS } from '../../common/rules/problem-kinds.js'
import type { EngineEvent } from '../../engine/index.js'
import { withoutDiskConsumers } from '../../manager/index.js'
import { redact } from './redact.js'
import type { Scope } from './scope.js'

/**
 * A function that removes from a response what the user may not see. It never changes its argument. @throws forbidden
 * for a single object outside the user's stacks
 */
export type Filter = (json: never, scope: Scope) => unknown

const stackIn = (labels: OptionalLabels): string | undefined => labels?.[STACK_LABEL]
const forRole = <T>(json: T, scope: Scope, stack: string | undefined): T => (scope.deploys(stack) ? json : redact(json))

export const specObject = (json: SpecObjectFields, scope: Scope): SpecObjectFields =>
  forRole(json, scope, stackIn(json.Spec.Labels))

export const specObjects = (list: readonly SpecObjectFields[], scope: Scope): SpecObjectFields[] =>
  list.filter((json) => scope.sees(stackIn(json.Spec.Labels))).map((json) => specObject(json, scope))

/** Returns the filter for a list of secrets or configs. The data of a shared config is not shown. */
export const payloads =
  (kind: 'secret' | 'config') =>
  (list: readonly SpecObjectFields[], scope: Scope): SpecObjectFields[] =>
    list
      .filter((json) => {
        const stored = scope.view().get(kind, json.ID)
        return stored ? scope.seesShared(kind, stored) : scope.sees(stackIn(json.Spec.Labels))
      })
      .map((json) => specObject(json, scope))

/** Filters a response about one object whose stack was checked already, so that only the role decides. */
export const byRole = (json: unknown, scope: Scope): unknown =>
  // With "*", a deployer also sees objects of no stack, and is a viewer of those.
  scope.deploys(scope.checkedStack) ? json : redact(json)

/** The names of the services that use a secret or config. */
export function payloadUsers(json: unknown, scope: Scope): unknown {
  const one = (entry: PayloadVersionFields & Partial<PayloadUpdateFields>): object => ({
    ...entry,
    Services: entry.Services.filter((name) => scope.seesServiceNamed(name)),
    ...(entry.PausedServices && {
      PausedServices: entry.PausedServices.filter((name) => scope.seesServiceNamed(name)),
    }),
  })
  return Array.isArray(json) ? json.map(one) : one(json as never)
}

export const containers = (list: readonly ContainerFields[], scope: Scope): object[] =>
  list.flatMap((json) => {
    const task = scope.taskOfContainer(json.Id, json.Labels)
    const stack = task && scope.stackOfTask(task)
    return stack !== null && scope.sees(stack) ? [forRole(json, scope, stack)] : []
  })

const where = <T>(map: Readonly<Record<string, T>>, keep: (key: string, value: T) => boolean): Record<string, T> =>
  Object.fromEntries(Object.entries(map).filter(([key, value]) => keep(key, value)))

/** Filters a network, so that a shared one does not show who else uses it. */
export function network(json: NetworkFields & Partial<VerboseNetworkFields>, scope: Scope): object {
  const isOwnContainer = (_: string, { Name = '' }: NetworkFields['Containers'][string]): boolean => {
    const task = scope.view().get('task', Name.slice(Name.lastIndexOf('.') + 1))
    return task !== null && scope.sees(scope.stackOfTask(task))
  }
  return {
    ...forRole(json, scope, stackIn(json.Labels)),
    Containers: where(json.Containers ?? {}, isOwnContainer),
    ...(json.Services && {
      Services: where(json.Services as Record<string, unknown>, (name) => scope.seesServiceNamed(name)),
    }),
  }
}

export const networks = (list: readonly NetworkFields[], scope: Scope): object[] =>
  list.flatMap((json) => {
    const stored = scope.view().get('network', json.Id)
    const isVisible = stored ? scope.seesShared('network', stored) : scope.sees(stackIn(json.Labels))
    return isVisible ? [network(json, scope)] : []
  })

/** The volumes of this host, or those of the cluster. */
export function volumes(json: VolumeListFields, scope: Scope): { Volumes: object[] } {
  const isVisible = scope.volumeFilter()
  const Volumes = json.Volumes.filter((v) => isVisible(v.Name) || scope.sees(stackIn(v.Labels))).map((v) => ({
    ...forRole(v, scope, stackIn(v.Labels)),
    ...(v.Services && { Services: v.Services.filter((name) => scope.seesServiceNamed(name)) }),
    ...(v.Members && { Members: v.Members.filter(isVisible) }),
  }))
  return { ...json, Volumes }
}

export function volume(json: AnyVolumeFields, scope: Scope): object {
  const [visible] = volumes({ Volumes: [json] }, scope).Volumes
  if (!visible) throw scope.refusal(`volume ${json.Name}`)
  return visible
}

/** Filters a list of backups or of their runs by volume. Those of the swarm's state have no volume. */
export function ofVolumes(list: readonly BackupFields[], scope: Scope): object[] {
  const isVisible = scope.backupFilter()
  const visible = new Set([...new Set(list.map((entry) => entry.Volume))].filter(isVisible))
  return list.filter((entry) => visible.has(entry.Volume))
}

/** The errors name targets' locations and other stacks' volumes. */
export const backups = (json: BackupListFields, scope: Scope): object => ({
  Backups: ofVolumes(json.Backups, scope),
  Errors: json.Errors.length > 0 ? ['some backups could not be listed: an admin sees the cause'] : [],
})

export const domains = (list: readonly DomainFields[], scope: Scope): object[] =>
  list.flatMap((json) => {
    const Services = json.Services.filter((name) => scope.seesServiceNamed(name))
    const Routes = json.Routes.filter((route) => Services.includes(route.Service))
    const Redirects = json.Redirects?.filter((redirect) => Services.includes(redirect.Service))
    return Services.length > 0 ? [{ ...json, Services, Routes, ...(Redirects && { Redirects }) }] : []
  })

export function domain(json: DomainFields, scope: Scope): object {
  const [visible] = domains([json], scope)
  if (!visible) throw scope.refusal(`domain ${json.Name}`)
  return visible
}

const HIDDEN_GATEWAY_SETTINGS: GatewaySpecFields = { Email: '', ACMEEABKeyID: '', DNSCredentials: '', DNSDomains: [] }

/** Hides the gateway's account at the ACME server, and the DNS provider's secret and domains. */
export const gateway = (json: GatewayFields): object => ({
  ...json,
  Spec: { ...json.Spec, ...HIDDEN_GATEWAY_SETTINGS },
})

const PUBLIC_PROBLEMS = new Set<string>(PROBLEM_KINDS.filter((kind) => PROBLEMS[kind].isPublic))

export function problems<P extends ProblemFields>(list: readonly P[], scope: Scope): P[] {
  let isVisibleVolume: ((name: string) => boolean) | undefined
  const visible = list.filter(({ Kind, Subject: { Type, Name } }) => {
    switch (Type) {
      case 'swarm':
        return PUBLIC_PROBLEMS.has(Kind)
      case 'node':
        return PUBLIC_PROBLEMS.has(Kind) || scope.sees(undefined)
      case 'stack':
        return scope.sees(Name)
      case 'service':
        return scope.seesServiceNamed(Name)
      case 'user':
        return Name === scope.caller.user
      case 'domain':
        return scope.seesDomain(Name) || (Kind.startsWith('certificate_') && scope.sharesCertificate(Name))
      case 'volume':
        isVisibleVolume ??= scope.volumeFilter()
        return isVisibleVolume(Name)
      case 'network': {
        const stored = scope.view().byName('network', Name)
        return stored !== null && scope.seesShared('network', stored)
      }
      default:
        return false
    }
  })
  return scope.sees(undefined) ? visible : visible.map(withoutOtherStacks)
}

function withoutOtherStacks<P extends ProblemFields>(problem: P): P {
  const Cause = problem.Cause && problem.Subject.Type === 'node' ? withoutDiskConsumers(problem.Cause) : problem.Cause
  const Remedy = 'ask an administrator to free space'
  return Cause === problem.Cause ? problem : { ...problem, Cause, Remedy, RemedySteps: [{ Text: Remedy }] }
}

export const status = (json: StatusFields, scope: Scope): object => ({
  ...json,
  Problems: problems(json.Problems, scope),
  Services: specObjects(json.Services, scope),
  ...(json.Volumes && volumes({ Volumes: json.Volumes }, scope)),
})

/** A line of `GET /shoal/stats`. */
export const stats = (json: StatsFields, scope: Scope): object => ({
  ...json,
  Tasks: json.Tasks?.filter((task) => scope.sees(scope.stackOfService(task.ServiceID))),
})

/** A line of `GET /shoal/changes`. An object that leaves the user's stacks is reported as removed. */
export function changes(json: ChangesFields, scope: Scope): object {
  const { sentIds } = scope
  if (json.Reset) sentIds.clear()
  const only = <T extends { readonly ID: string }>(
    all: ChangedObjects<T>,
    Updated: readonly T[],
  ): object | undefined => {
    const visible = new Set(Updated.map(({ ID }) => ID))
    const hidden = all.Updated.map(({ ID }) => ID).filter((id) => !visible.has(id))
    const Removed = [...all.Removed, ...hidden].filter((id) => sentIds.delete(id))
    for (const id of visible) sentIds.add(id)
    return Updated.length + Removed.length > 0 ? { Updated, Removed } : undefined
  }
  const { Services, Tasks, Problems } = json
  const visibleTasks = Tasks?.Updated.filter((task) => scope.sees(scope.stackOfService(task.ServiceID))) ?? []
  return {
    ...json,
    Services: Services && only(Services, specObjects(Services.Updated, scope)),
    Tasks: Tasks && only(Tasks, visibleTasks),
    Problems: Problems && problems(Problems, scope),
  }
}

/** Whether the event is about a node, or about an object or a task's container in the user's stacks. */
export function seesEvent(event: EngineEvent, scope: Scope): boolean {
  if (event.type === 'node') return true
  if (event.scope === 'swarm') return scope.sees(event.stack)
  const serviceId = event.type === 'container' ? event.attributes['com.docker.swarm.service.id'] : undefined
  if (serviceId === undefined) return false
  // The containers of a removed service have only their own label.
  return scope.sees(scope.stackOfService(serviceId) ?? event.attributes[STACK_LABEL])
}
