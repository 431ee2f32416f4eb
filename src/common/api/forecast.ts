// The response of `GET /shoal/forecast` (docs/reference/forecast.md). The dashboard's page imports this too.
import { goDuration } from '../duration.js'
import { type LossJson, memoryText } from '../rules/loss-text.js'

/** From the best to the worst. `not serving` is the state before the failure. */
export const OUTCOMES = ['keeps serving', 'returns', 'not serving', 'needs an operator'] as const
export type Outcome = (typeof OUTCOMES)[number]

export const survives = (outcome: Outcome): boolean => outcome === 'keeps serving' || outcome === 'returns'

export type ReasonKind =
  | 'quorum'
  | 'resources'
  | 'constraints'
  | 'placement'
  | 'addresses'
  | 'restart_policy'
  | 'global'
  | 'update'
  | 'job'
  | 'volume'
  | 'failover'
  | 'local_data'
  | 'bind_mount'
  | 'image'
  | 'image_pull'
  | 'host_port'
  | 'gateway'
  | 'address_job'
  | 'backup_target'
  | 'replicas'
  | 'not_serving'

export interface Reason {
  readonly Kind: ReasonKind
  readonly Cause: string
  /** What to do before the failure. */
  readonly Remedy: string
}

export interface Impact extends LossJson {
  readonly Outcome: Outcome
  /** An estimate. Null if it does not return by itself. */
  readonly DowntimeSeconds: number | null
  /** For how long before the failure writes may be lost. Null if data stays on a failed host. */
  readonly MaxLossSeconds: number | null
}

export interface ServiceForecast extends Impact {
  readonly Name: string
  /** Those that decide the outcome come first. */
  readonly Reasons: readonly Reason[]
}

/** A stack has the worst impact of its services. */
export interface StackForecast extends Impact {
  readonly Name: string
  /** `service` for one that is in no stack. */
  readonly Type: 'stack' | 'service'
  /** Only those with a reason. The others keep serving. */
  readonly Services: readonly ServiceForecast[]
}

/** What happens to the clients of the gateways that fail. */
export interface ClientForecast {
  /** Whether an address job moves them to the other gateways. Null without one, since a load balancer may do that. */
  readonly Follow: boolean | null
  /** An estimate, including the TTL. Null unless they follow. */
  readonly DelaySeconds: number | null
  /** It follows the word "clients". */
  readonly Message: string
}

/** The failure of one node, or of several together. */
export interface FailureForecast {
  readonly Nodes: readonly { readonly ID: string; readonly Hostname: string }[]
  /** Whether the managers keep their quorum, and each stack keeps serving or returns. */
  readonly Survives: boolean
  readonly KeepsQuorum: boolean
  /** About the swarm itself. */
  readonly Reasons: readonly Reason[]
  /** Present if a gateway that clients use fails, and another one is left. */
  readonly Clients?: ClientForecast
  readonly Stacks: readonly StackForecast[]
}

export interface Forecast {
  readonly Survives: boolean
  readonly Failures: readonly FailureForecast[]
}

/** "returns after about 1m15s; up to 2m0s of writes are lost" */
export function impactText(impact: Impact): string {
  const { Outcome, DowntimeSeconds, MaxLossSeconds, Lossless } = impact
  const outcome = Outcome === 'returns' ? `returns after about ${goDuration(DowntimeSeconds! * 1e9)}` : Outcome
  if (MaxLossSeconds === null) return `${outcome}; data stays on the failed host`
  if (Lossless) return `${outcome}; no write that was acknowledged through a domain is lost`
  if (MaxLossSeconds > 0)
    return `${outcome}; up to ${goDuration(MaxLossSeconds * 1e9)} of writes are lost${memoryText(impact, 'present')}`
  return Outcome === 'returns' ? `${outcome}; no data is lost` : outcome
}

/** "w1 fails", "w1, w2 fail together" */
export const failureText = ({ Nodes }: Pick<FailureForecast, 'Nodes'>): string =>
  `${Nodes.map((node) => node.Hostname).join(', ')} ${Nodes.length === 1 ? 'fails' : 'fail together'}`

/** A remedy with the causes that it removes. */
export interface RemedyGroup {
  readonly remedy: string
  /** By cause: the names of the services that have it. */
  readonly causes: ReadonlyMap<string, readonly string[]>
}

/** Groups the reasons of services so that each remedy, and each of its causes, appears once. */
export function groupByRemedy(services: readonly Pick<ServiceForecast, 'Name' | 'Reasons'>[]): RemedyGroup[] {
  const groups = new Map<string, Map<string, string[]>>()
  for (const { Name, Reasons } of services)
    for (const { Cause, Remedy } of Reasons) {
      const causes = groups.get(Remedy) ?? new Map<string, string[]>()
      const names = causes.get(Cause) ?? []
      names.push(Name)
      groups.set(Remedy, causes.set(Cause, names))
    }
  return [...groups].map(([remedy, causes]) => ({ remedy, causes }))
}

/** What a drain does to a service, from the best to the worst. With `blocks the drain`, its tasks stay on the node. */
export const DRAIN_OUTCOMES = ['keeps serving', 'restarts', 'degraded', 'blocks the drain', 'unavailable'] as const
export type DrainOutcome = (typeof DRAIN_OUTCOMES)[number]

/** An element of `GET /shoal/nodes/{id}/drain`: a service with tasks on the node. */
export interface DrainImpact {
  readonly Name: string
  /** The number of its tasks on the node. */
  readonly Tasks: number
  readonly Outcome: DrainOutcome
  /** What happens to those tasks, and why. */
  readonly Message: string
}
