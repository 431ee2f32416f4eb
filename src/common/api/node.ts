import type { LabelsJson, MetaJson } from './object.js'
import type { ResourcesJson } from './service-spec.js'

/** Shoal's own fields of `swarm init`, of the swarm and of /info. */
export interface DataPathJson {
  readonly DataPath?: string
  readonly DataPathMTU?: number
}

/** A node of `GET /nodes`. */
export interface NodeJson extends MetaJson {
  readonly ID: string
  readonly Spec: NodeSpecJson
  readonly Description: NodeDescriptionJson
  readonly Status: { readonly State: string; readonly Message?: string; readonly Addr: string }
  /** Only set while the node is a Raft member. */
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string; readonly Addr: string }
}

/** `GET /nodes/{id}`. */
export interface InspectedNodeJson extends NodeJson {
  /** Shoal's own: the last certificate that the managers have issued to the node. */
  readonly Certificate?: NodeCertificateJson
}

export interface NodeCertificateJson {
  readonly Subject: string
  /** The role in the subject. It follows `Spec.Role` when the node renews the certificate. */
  readonly Role: string
  readonly Issuer: string
  readonly SerialNumber: string
  readonly NotBefore: string
  readonly NotAfter: string
}

export interface NodeSpecJson {
  readonly Name?: string
  readonly Labels: LabelsJson
  readonly Role: string
  readonly Availability: string
  /** Shoal's own: start-first or stop-first, while the availability is drain. */
  readonly DrainOrder?: string
}

export interface NodeDescriptionJson extends NodeDataPathJson {
  readonly Hostname: string
  readonly Platform: { readonly Architecture: string; readonly OS: string }
  readonly Resources: ResourcesJson
  readonly Engine: {
    readonly EngineVersion: string
    readonly Labels?: LabelsJson
    readonly Plugins?: readonly { readonly Type: string; readonly Name: string }[]
  }
  readonly TLSInfo?: TlsInfoJson
  readonly Disk?: DiskJson
}

/** A node's data path. Empty for the default one. */
export interface NodeDataPathJson extends DataPathJson {
  readonly DataPathAddr?: string
  readonly BehindNAT?: boolean
}

export interface TlsInfoJson {
  readonly TrustRoot?: string
  readonly CertIssuerSubject?: string
  readonly CertIssuerPublicKey?: string
}

export interface DiskJson {
  readonly Path: string
  readonly TotalBytes: number
  readonly UsedPercent: number
  readonly InodesUsedPercent: number
  readonly NearlyFull: boolean
  readonly Writable: boolean
}

/** A node as other objects refer to it. */
export interface NodeNameJson {
  readonly NodeID: string
  readonly Hostname: string
}
