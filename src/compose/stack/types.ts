import { COMPOSE_LABELS } from '../../common/api/compose-host.js'
import type { ServiceJson } from '../../common/api/service.js'
import type {
  ContainerSpecJson,
  NetworkAttachmentJson,
  ServiceModeJson,
  ServiceSpecJson,
  TaskSpecJson,
  UpdateConfigJson,
} from '../../common/api/service-spec.js'
import type { TaskJson } from '../../common/api/task.js'
import { SHOWN_REPLICAS_LABEL } from '../../common/rules/autoscale.js'
import { isRunOnceJob } from '../../common/rules/runs-once.js'

/** The labels in which `docker stack` records a service's stack and requested image. */
export const STACK = { namespace: 'com.docker.stack.namespace', image: 'com.docker.stack.image' } as const

/** An object in the JSON of the Engine API. */
export type Json = Record<string, unknown>

/** The specification of a service in the Engine API. Only the parts that are used here have types. */
export interface ServiceSpec extends Readonly<Pick<ServiceSpecJson, 'Name' | 'Labels' | 'Mode'>> {
  readonly TaskTemplate: {
    readonly ContainerSpec: Json & Pick<ContainerSpecJson, 'Image'>
    readonly RestartPolicy?: Json & TaskSpecJson['RestartPolicy']
    readonly Placement?: Json
    readonly Networks?: readonly Pick<NetworkAttachmentJson, 'Target'>[]
    readonly ForceUpdate?: TaskSpecJson['ForceUpdate']
  } & Json
  readonly UpdateConfig?: Json & Pick<UpdateConfigJson, 'FailureAction' | 'Monitor'>
  readonly EndpointSpec?: Json & { readonly Ports?: readonly Json[] }
  /** Set by the API from the label `shoal.schedule`, or by `service update --schedule`. */
  readonly Schedule?: Json | undefined
  readonly [other: string]: unknown
}

/** The fields of a listed service that stacks use. */
export interface Service
  extends Pick<ServiceJson, 'ID' | 'Version' | 'Autoscale' | 'UpdateStatus' | 'Condition' | 'Halt' | 'JobStatus'>,
    Partial<Pick<ServiceJson, 'UpdatedAt'>> {
  readonly Spec: ServiceSpec
  readonly PreviousSpec?: ServiceSpec
}

/** The fields of a listed task that stacks use. */
export interface Task
  extends Pick<TaskJson, 'ID' | 'ServiceID' | 'Slot' | 'NodeID' | 'CreatedAt' | 'DesiredState' | 'JobIteration'> {
  readonly Status: Pick<TaskJson['Status'], 'State' | 'Err'>
}

/** The id and name of a secret or config in the swarm. */
export interface StoredFile {
  /** Its name stays when its content changes. */
  readonly hasVersions?: boolean
  readonly id: string
  readonly name: string
}

/** The spec as it was deployed, without the count of the autoscaler. */
export function deployedSpec({ Spec, Autoscale }: Service): ServiceSpec {
  if (!Autoscale) return Spec
  const { [SHOWN_REPLICAS_LABEL]: _, ...Labels } = Spec.Labels
  return { ...Spec, Labels, Mode: { Replicated: { Replicas: Autoscale.SpecReplicas } } }
}

/** The key of the mode that is set, such as "Replicated"; "" if there is none. */
export const modeName = (m: ServiceModeJson): string => Object.keys(m).find((k) => m[k as keyof ServiceModeJson]) ?? ''
/** Whether the service runs to completion. */
export const isJob = (m: ServiceModeJson): boolean => Boolean(m.ReplicatedJob || m.GlobalJob)
/** Whether a specification, as the API returns it, is that of a job that a rollback leaves as it is. */
export const runsOnce = ({ Mode, Schedule, Labels }: ServiceSpec): boolean =>
  isRunOnceJob({
    isReplicatedJob: !!Mode.ReplicatedJob,
    isGlobalJob: !!Mode.GlobalJob,
    hasSchedule: !!Schedule,
    labels: Labels,
  })
/** Whether the labels of a service or of its containers give it a schedule. */
export const hasSchedule = ({ Labels, TaskTemplate }: ServiceSpec): boolean =>
  'shoal.schedule' in { ...(TaskTemplate.ContainerSpec.Labels as object), ...Labels }
/** Whether `shoal deploy` has made the service. It gives each one Compose options. */
export const isOfProject = ({ TaskTemplate }: ServiceSpec): boolean =>
  Boolean((TaskTemplate.ContainerSpec.HostConfig as ContainerSpecJson['HostConfig'])?.Compose)
/** Whether `compose run` has created the service for one container. */
export const isOneOffService = (spec: ServiceSpec): boolean =>
  spec.Labels?.[COMPOSE_LABELS.isOneOff] === 'True' && spec.Mode.Replicated?.Replicas === 0 && isOfProject(spec)
