// The status of a domain, as the command and the dashboard show it. Pure.

/** An element of GET /shoal/domains. */
export interface DomainJson {
  readonly Name: string
  readonly TLS: string
  readonly Services: readonly string[]
  readonly Routes: readonly { Path: string; Service: string; Port: number; ReadyTasks: number }[]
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
  if (d.Error) return d.Certificate ? 'renewal failed' : 'failed'
  if (!d.Certificate && d.TLS !== 'none') return 'pending'
  if (d.ServedBy.length === 0) return 'not served'
  return d.Routes.some((r) => r.ReadyTasks === 0) ? 'no ready task' : 'ready'
}
