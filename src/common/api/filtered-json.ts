// The fields of the API's responses that the access filters read or replace. Each type derives from the response's type,
// or the converter uses it too, so a field that is renamed on one side does not compile.

import type { OptionalLabels } from '../rules/labels.js'
import type { ChangedObjects, ChangesJson } from './changes.js'
import type { ClusterVolumeJson, ClusterVolumeListJson } from './cluster-volume.js'
import type { ServiceJson } from './service.js'
import type { ProblemJson, StatusJson } from './status.js'
import type { TaskJson } from './task.js'
import type { VolumeJson, VolumeListJson } from './volume.js'

/** A converter's result: the fields of `T`, and others that no filter reads. */
export type WithOtherFields<T> = T & Record<string, unknown>

/** The field `K` of the response `T`, of whose value a filter reads only `Fields`. */
type PickAs<T, K extends keyof T, Fields> = { readonly [P in K]: Fields }

/** A service, secret or config. */
export interface SpecObjectFields extends Pick<ServiceJson, 'ID'> {
  readonly Spec: Partial<Pick<ServiceJson['Spec'], 'Labels'>>
}

/** A version of a secret or config. */
export interface PayloadVersionFields {
  readonly Services: readonly string[]
}

/** The result of an update or rollback of a secret or config. */
export interface PayloadUpdateFields extends PayloadVersionFields {
  readonly PausedServices: readonly string[]
}

/** An element of `GET /containers/json`. */
export interface ContainerFields {
  readonly Id: string
  readonly Labels: OptionalLabels
}

export interface NetworkFields {
  readonly Id: string
  readonly Labels: OptionalLabels
  readonly Containers: Readonly<Record<string, { readonly Name: string | undefined }>>
}

/** What `?verbose=1` adds to a network. */
export interface VerboseNetworkFields {
  readonly Services: object
}

/** A volume of a host, of the cluster, or of a stack's status. */
export type AnyVolumeFields = Pick<VolumeJson | ClusterVolumeJson, 'Name'> &
  Partial<Pick<VolumeJson | ClusterVolumeJson, 'Labels'> & Pick<ClusterVolumeJson, 'Services' | 'Members'>>

export type VolumeListFields = PickAs<VolumeListJson | ClusterVolumeListJson, 'Volumes', readonly AnyVolumeFields[]>

/** A backup, or the runs of a volume. Those of the swarm's state have an empty name. */
export interface BackupFields {
  readonly Volume: string
}

export interface BackupListFields {
  readonly Backups: readonly BackupFields[]
  readonly Errors: readonly string[]
}

export interface DomainFields {
  readonly Name: string
  readonly Services: readonly string[]
  readonly Routes: readonly WithOtherFields<{ readonly Service: string }>[]
  readonly Redirects?: readonly WithOtherFields<{ readonly Service: string }>[]
}

/** The gateway's settings that only admins see. */
export interface GatewaySpecFields {
  readonly Email: string
  readonly ACMEEABKeyID: string
  readonly DNSCredentials: string
  readonly DNSDomains: readonly string[]
}

export interface GatewayFields {
  readonly Spec: WithOtherFields<GatewaySpecFields>
}

export type ProblemFields = Pick<ProblemJson, 'Kind' | 'Subject'> &
  Partial<Pick<ProblemJson, 'Cause' | 'Remedy' | 'RemedySteps'>>

/** A line of `GET /shoal/stats`. */
export interface StatsFields {
  readonly Tasks?: readonly Pick<TaskJson, 'ServiceID'>[]
}

/** The response of `GET /shoal/status`. */
export type StatusFields = Pick<StatusJson, 'Volumes'> &
  PickAs<StatusJson, 'Problems', readonly ProblemFields[]> &
  PickAs<StatusJson, 'Services', readonly SpecObjectFields[]>

/** A line of `GET /shoal/changes`. */
export type ChangesFields = Pick<ChangesJson, 'Reset' | 'Tasks' | 'Problems'> &
  PickAs<ChangesJson, 'Services', ChangedObjects<SpecObjectFields>>
