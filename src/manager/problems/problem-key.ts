import type { Service } from '#proto'
import { networksOf, stackOf } from '../objects/index.js'
import type { Problem } from './contract.js'

/** What identifies a problem for as long as it lasts: "crash_loop/service/web". */
export const problemKey = ({ kind, subject }: Pick<Problem, 'kind' | 'subject'>): string =>
  `${kind}/${subject.type}/${subject.id ?? subject.name}`

/** For `causedBy`: the failure of a node. A manager is unreachable before it is down. */
export const nodeFailure = (id: string): string[] =>
  (['node_down', 'manager_unreachable'] as const).map((kind) =>
    problemKey({ kind, subject: { type: 'node', name: '', id } }),
  )

/** For `causedBy`: a service has too few tasks. */
export const serviceFailure = (name: string): string[] =>
  (['crash_loop', 'tasks_missing'] as const).map((kind) => problemKey({ kind, subject: { type: 'service', name } }))

/** An alias: no task of the service gets requests. */
export const serviceOutage = (name: string): string => `outage/service/${name}`

/** An alias: the service has used up the memory of a node, or has grown to its limit. */
export const resourceShortage = (serviceName: string): string => `shortage/service/${serviceName}`

/** An alias: tasks of the service wait for a volume. */
export const volumeOutage = (serviceName: string): string => `outage/volume/${serviceName}`

/** Aliases: a service in the same stack or on the same network, which this one may depend on, is down with its node. */
export const dependencyOutage = ({ spec }: Service): string[] => [
  ...(stackOf(spec) ? [`outage/stack/${stackOf(spec)}`] : []),
  ...networksOf(spec).map(({ target }) => `outage/network/${target}`),
]
