// Domains as a table row and as an explanation. Pure.
import { timeText } from '../../common/clock.js'
import { type DomainJson, domainStatus, type RouteJson } from '../../common/rules/domain-status.js'
import type { Row } from '../format/table.js'

export type { DomainJson }

export interface ExplanationJson extends DomainJson {
  readonly DNSError: string
  readonly Addresses: readonly { Address: string; Gateway: string; Error: string }[]
}

const day = (time: string | null | undefined): string => time?.slice(0, 10) ?? ''
const exact = (time: string): string => timeText(Date.parse(time))

/** Whether `domain explain` exits with status 1. DNS does not count: it may look different from a manager. */
export const hasProblem = (d: DomainJson, nowMs: number): boolean => domainStatus(d, nowMs) !== 'ready'

export const domainRow = (d: DomainJson, nowMs: number): Row => ({
  Name: d.Name,
  Service: d.Services.join(', '),
  TLS: d.TLS,
  Issuer: d.Certificate?.Issuer ?? '',
  Serial: d.Certificate?.Serial ?? '',
  Expires: day(d.Certificate?.NotAfter),
  Renewal: day(d.NextAttempt),
  Gateways: `${d.ServedBy.length}/${d.Gateways}`,
  Status: domainStatus(d, nowMs),
  Error: d.Error,
})

function routeLines(r: RouteJson): string[] {
  const options = {
    protocol: r.Protocol === 'http' ? '' : r.Protocol,
    allow: r.Allow?.join(', '),
    auth: r.AuthSecret && `secret ${r.AuthSecret}`,
    'error page': r.ErrorPageConfig && `config ${r.ErrorPageConfig}`,
    compress: r.Compress,
    'rate limit': r.RateLimit,
    maintenance: r.Maintenance && 'on',
    closed: r.Error,
    'only errors on': r.FailingOn?.join(', '),
  }
  return [
    `${r.Path} -> ${r.Service}:${r.Port}, ready tasks: ${r.ReadyTasks}`,
    ...Object.entries(options).flatMap(([name, value]) => (value ? `  ${name}: ${value}` : [])),
    ...(r.Headers ?? []).map((header) => `  header: ${header}`),
  ]
}

export function explanationText(d: ExplanationJson, nowMs: number): string {
  const { Certificate: certificate, NextAttempt: next } = d
  const attempts = d.FailedAttempts > 1 ? ` (${d.FailedAttempts} attempts)` : ''
  const routes = [
    ...d.Routes.flatMap(routeLines),
    ...(d.Redirects ?? []).map(({ Path, URL }) => `${Path} -> redirect to ${URL}`),
  ]
  const needsDnsFix =
    d.TLS === 'acme' && d.Challenge !== 'dns-01' && (d.DNSError !== '' || d.Addresses.some((a) => a.Error))
  const sections: readonly (readonly [string, readonly string[]])[] = [
    ['Domain', [d.Name]],
    ['Status', [domainStatus(d, nowMs)]],
    ['Routes', d.RedirectTo ? [`redirect to ${d.RedirectTo}`] : routes],
    [
      'Gateways',
      [`${d.ServedBy.length} of ${d.Gateways} serve it${d.ServedBy.length > 0 ? ':' : ''} ${d.ServedBy.join(', ')}`],
    ],
    ['DNS', [d.DNSError || d.Addresses.map((a) => a.Address).join(', ')]],
    ['Port 80', d.Addresses.map((a) => `${a.Address}: ${a.Error || `gateway ${a.Gateway}`}`)],
    ['TLS', [d.TLS]],
    ['Challenge', d.Challenge === 'dns-01' ? [d.Challenge] : []],
    ['Wildcard', d.Wildcard ? [d.Wildcard] : []],
    ['Issuer', certificate ? [certificate.Issuer] : []],
    ['Serial', certificate ? [certificate.Serial] : []],
    ['Expires', certificate ? [exact(certificate.NotAfter)] : []],
    ['Last error', d.Error ? [d.Error + attempts] : []],
    [d.Error || !certificate ? 'Next attempt' : 'Renewal', next ? [exact(next)] : []],
    ['Remedy', needsDnsFix ? ['point every A and AAAA record at a gateway (shoal gateway ls), and open port 80'] : []],
  ]
  return sections
    .flatMap(([title, lines]) =>
      lines.map((line, i) => `${(i === 0 ? `${title}:` : '').padEnd(14)}${line.trimEnd()}\n`),
    )
    .join('')
}
