// The fields of the API's responses that the access filters read or replace. Converters and filters both use these types,
// so a field that is renamed on one side does not compile.

type Labels = Readonly<Record<string, string>> | null | undefined

/** A converter's result: the fields of `T`, and others that no filter reads. */
export type WithOtherFields<T> = T & Record<string, unknown>

/** A service, secret or config. */
export interface SpecObjectFields {
  readonly ID: string
  readonly Spec: { readonly Labels?: Labels }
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
  readonly Labels: Labels
}

export interface NetworkFields {
  readonly Id: string
  readonly Labels: Labels
  readonly Containers: Readonly<Record<string, { readonly Name: string | undefined }>>
}

/** What `?verbose=1` adds to a network. */
export interface VerboseNetworkFields {
  readonly Services: object
}

/** A volume of the cluster. A host's volume and one in a stack's status have some of these fields. */
export interface VolumeFields {
  readonly Name: string
  readonly Labels: Labels
  readonly Services: readonly string[]
  readonly Members: readonly string[]
}

export type AnyVolumeFields = Pick<VolumeFields, 'Name'> & Partial<VolumeFields>

export interface VolumeListFields {
  readonly Volumes: readonly AnyVolumeFields[]
}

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

export interface ProblemFields {
  readonly Kind: string
  readonly Subject: { readonly Type: string; readonly Name: string }
  readonly Cause?: string
  readonly Remedy?: string
}

/** The response of `GET /shoal/status`. Only a stack's has volumes. */
export interface StatusFields extends Partial<VolumeListFields> {
  readonly Problems: readonly ProblemFields[]
  readonly Services: readonly SpecObjectFields[]
}

export interface TaskFields {
  readonly ID: string
  readonly ServiceID: string
}

/** A line of `GET /shoal/stats`. */
export interface StatsFields {
  readonly Tasks?: readonly Pick<TaskFields, 'ServiceID'>[]
}

export interface ChangedObjects<T> {
  readonly Updated: readonly T[]
  readonly Removed: readonly string[]
}

/** A line of `GET /shoal/changes`. */
export interface ChangesFields {
  readonly Reset?: boolean
  readonly Services?: ChangedObjects<SpecObjectFields> | undefined
  readonly Tasks?: ChangedObjects<TaskFields> | undefined
  readonly Problems?: readonly ProblemFields[]
}
