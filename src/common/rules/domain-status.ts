// The status of a domain, as the command and the dashboard show it. Pure.

/** A route of a domain. */
export interface RouteJson {
  readonly Path: string
  readonly Service: string
  readonly Port: number
  readonly ReadyTasks: number
  readonly Protocol?: string
  readonly Allow?: readonly string[]
  readonly AuthSecret?: string
  readonly ErrorPageConfig?: string
  readonly Compress?: string
  readonly RateLimit?: string
  /** As NAME: VALUE. */
  readonly Headers?: readonly string[]
  /** Whether its stack is in maintenance mode. */
  readonly Maintenance?: boolean
  readonly Error?: string
  /** The gateways on which it answers with errors, or fails its check. */
  readonly FailingOn?: readonly string[]
}

/** An element of GET /shoal/domains. */
export interface DomainJson {
  readonly Name: string
  readonly TLS: string
  readonly Challenge?: string
  readonly Wildcard?: string
  readonly Services: readonly string[]
  readonly Routes: readonly RouteJson[]
  readonly Redirects?: readonly { readonly Path: string; readonly URL: string; readonly Service: string }[]
  readonly RedirectTo: string
  readonly Certificate: { Issuer: string; Serial: string; NotAfter: string } | null
  readonly NextAttempt: string | null
  readonly Error: string
  readonly FailedAttempts: number
  readonly ServedBy: readonly string[]
  readonly Gateways: number
}

export function domainStatus(d: DomainJson, nowMs: number): string {
  if (d.Gateways === 0) return 'no gateway'
  if (d.Certificate && Date.parse(d.Certificate.NotAfter) <= nowMs) return 'expired'
  if (d.Routes.some((r) => r.Error)) return 'closed'
  if (d.Error) return d.Certificate ? 'renewal failed' : 'failed'
  if (!d.Certificate && d.TLS !== 'none') return 'pending'
  if (d.ServedBy.length === 0) return 'not served'
  if (d.Routes.some((r) => r.Maintenance)) return 'maintenance'
  if (d.Routes.some((r) => r.ReadyTasks === 0)) return 'no ready task'
  return d.Routes.some((r) => r.FailingOn?.length) ? 'failing' : 'ready'
}
