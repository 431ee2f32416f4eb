import { SHOWN_REPLICAS_LABEL } from '../../common/autoscale.js'
import type { Int64 } from '../../common/int64.js'
import type { ConditionJson } from '../../common/service-condition.js'

/** The labels in which `docker stack` records a service's stack and requested image. */
export const STACK = { namespace: 'com.docker.stack.namespace', image: 'com.docker.stack.image' } as const

/** An object in the JSON of the Engine API. */
export type Json = Record<string, unknown>

/** The mode of a service. Exactly one of the keys is set. */
export interface ServiceMode {
  readonly Replicated?: { readonly Replicas?: number }
  readonly Global?: object
  readonly ReplicatedJob?: { readonly MaxConcurrent?: number; readonly TotalCompletions?: number }
  readonly GlobalJob?: object
}

/** The specification of a service in the Engine API. Only the parts that are used here have types. */
export interface ServiceSpec {
  readonly Name: string
  readonly Labels: Readonly<Record<string, string>>
  readonly TaskTemplate: {
    readonly ContainerSpec: Json & { readonly Image: string }
    readonly RestartPolicy?: Json & { readonly Condition?: string; readonly MaxAttempts?: Int64 }
    readonly Placement?: Json
    readonly Networks?: readonly { readonly Target: string }[]
    readonly ForceUpdate?: Int64
  } & Json
  readonly Mode: ServiceMode
  readonly UpdateConfig?: Json & { readonly FailureAction?: string; readonly Monitor?: Int64 }
  readonly EndpointSpec?: Json & { readonly Ports?: readonly Json[] }
  /** Set by the API from the label `shoal.schedule`, or by `service update --schedule`. */
  readonly Schedule?: Json | undefined
  readonly [other: string]: unknown
}

/** A service as the Engine API lists it. */
export interface Service {
  readonly ID: string
  readonly Version: { readonly Index: number }
  readonly UpdatedAt?: string
  readonly Spec: ServiceSpec
  readonly PreviousSpec?: ServiceSpec
  /** Only of autoscaled services, whose `Spec` shows the autoscaler's count. */
  readonly Autoscale?: { readonly SpecReplicas: number }
  readonly UpdateStatus?: { readonly State?: string; readonly Message?: string }
  /** If it was asked for. dockerd and Shoal before 0.3.0 serve none. */
  readonly Condition?: ConditionJson
  /** What `service stop` has stopped: everything, or these slots or node ids. Only Shoal's engines have it. */
  readonly Halt?: { readonly All: boolean; readonly Places: readonly string[] }
  /** `Imported`: the job has completed in the cluster that it was imported from, and has no tasks. */
  readonly JobStatus?: { readonly JobIteration?: { readonly Index?: number }; readonly Imported?: boolean }
}

/** A task as the Engine API lists it. */
export interface Task {
  readonly ID: string
  readonly ServiceID: string
  readonly Slot?: number
  readonly NodeID?: string
  readonly CreatedAt: string
  readonly DesiredState: string
  readonly JobIteration?: { readonly Index?: number }
  readonly Status: { readonly State: string; readonly Err?: string }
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
export const modeName = (m: ServiceMode): string => Object.keys(m).find((k) => m[k as keyof ServiceMode]) ?? ''
/** Whether the service runs to completion. */
export const isJob = (m: ServiceMode): boolean => Boolean(m.ReplicatedJob || m.GlobalJob)
/** Whether the labels of a service or of its containers give it a schedule. */
export const hasSchedule = ({ Labels, TaskTemplate }: ServiceSpec): boolean =>
  'shoal.schedule' in { ...(TaskTemplate.ContainerSpec.Labels as object), ...Labels }
