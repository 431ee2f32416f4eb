// `GET /shoal/services/{id}/trace`, and what its manager asks of a node.

/** The most tasks that are probed on one network. */
export const TRACED_TASKS_MAX = 1000

export interface ServiceTraceJson {
  readonly Name: string
  readonly EndpointMode: 'vip' | 'dnsrr'
  readonly Networks: readonly NetworkTraceJson[]
  readonly Remarks: readonly string[]
  /** Empty if the name leads to every task. */
  readonly Problems: readonly TraceProblemJson[]
}

export interface TraceProblemJson {
  /** Empty if it concerns the whole service. */
  readonly Network: string
  readonly Cause: string
  readonly Remedy: string
}

export interface NetworkTraceJson {
  readonly Name: string
  readonly Ingress: boolean
  readonly Encrypted: boolean
  readonly VNIs: readonly number[]
  /** Where queries and probes were sent from; null if no node could send them. On the ingress network it is the host itself. */
  readonly From: { readonly Node: string; readonly Container?: string; readonly Address?: string } | null
  readonly DNS: readonly DnsAnswerJson[]
  /** Null with dnsrr, and on the ingress network, whose ports are forwarded to the tasks directly. */
  readonly VirtualIP: {
    readonly Address: string
    /** The addresses that the container's nftables rules forward it to. */
    readonly Backends: readonly string[] | null
    readonly Probe: ProbeResult
  } | null
  readonly Tasks: readonly TaskTraceJson[]
}

/** The result of an ICMP echo request. */
export type ProbeResult = 'ok' | 'failed' | 'skipped'

export interface DnsAnswerJson {
  readonly Name: string
  /** Null if the container's name server has not answered. */
  readonly Addresses: readonly string[] | null
  /** The name has more addresses than fit into a datagram. */
  readonly Truncated?: true
}

export interface TaskTraceJson {
  readonly ID: string
  readonly Name: string
  readonly State: string
  /** Empty until the task has one. */
  readonly Address: string
  readonly Node: string
  readonly VNI: number | null
  /** Where the source's kernel sends its VXLAN packets: an address, "local", or empty if it has no entry. */
  readonly VTEP: string
  readonly Probe: ProbeResult
}

export const NODE_PROBE_PATH = '/shoal/node/probe'

/** The body of that route. All addresses are of one family, and in the network's subnets. */
export interface ProbeRequestJson {
  readonly NetworkID: string
  /** The address of the container to send from. Empty on the ingress network. */
  readonly From: string
  readonly Names: readonly string[]
  /** Empty if there is none. */
  readonly VirtualIP: string
  readonly Addresses: readonly string[]
}

export interface ProbeResponseJson {
  readonly DNS: readonly DnsAnswerJson[]
  /** Of the virtual IP. */
  readonly Backends: readonly string[]
  /** The addresses that have answered an echo request, with the virtual IP. */
  readonly Answered: readonly string[]
  /** By address. */
  readonly VTEPs: Readonly<Record<string, string>>
}
