import type { FastifyInstance } from 'fastify'
import type { DnsSpec, GatewaySpec } from '#proto'
import type { DomainFields, GatewayFields, WithOtherFields } from '../../common/api/filtered-json.js'
import type { DependentDomainsJson, GatewayNodeJson, MaintenanceJson } from '../../common/api/gateway.js'
import { invalid, notFound, rfc3339 } from '../../common/index.js'
import { GATEWAY_NAME } from '../../common/rules/gateway.js'
import type { DomainSummary, GatewayApi, GatewaySummary } from '../../manager/index.js'
import { type ShapeOf, strictObject } from '../body.js'
import type { ApiModules } from '../contract.js'
import { forward, versionPrefix } from '../node-proxy/forward.js'
import { bool, list, type Query } from '../query.js'
import { clientGone } from '../streams.js'

/** Used only if a request gives an email address and no directory. */
const DEFAULT_ACME_DIRECTORY = 'https://acme-v02.api.letsencrypt.org/directory'

/** Absent fields keep their values. */
interface GatewayBody {
  readonly Constraints?: string[]
  readonly Email?: string
  readonly ACMEDirectory?: string
  readonly ACMERootCA?: string
  readonly ACMEProfile?: string
  readonly ACMEEABKeyID?: string
  /** No response contains it. */
  readonly ACMEEABHMACKey?: string
  readonly DNSProvider?: string
  /** The name of a secret. */
  readonly DNSCredentials?: string
  readonly DNSDomains?: string[]
  /** In ns. */
  readonly DNSPropagationWait?: number
  readonly TrustedProxies?: string[]
  readonly InternalSuffixes?: string[]
  readonly Resolvers?: string[]
  readonly AccessLog?: boolean
  readonly Subnet?: string
}
const GATEWAY_BODY: ShapeOf<GatewayBody> = {
  Constraints: 'string[]',
  Email: 'string',
  ACMEDirectory: 'string',
  ACMERootCA: 'string',
  ACMEProfile: 'string',
  ACMEEABKeyID: 'string',
  ACMEEABHMACKey: 'string',
  DNSProvider: 'string',
  DNSCredentials: 'string',
  DNSDomains: 'string[]',
  DNSPropagationWait: 'number',
  TrustedProxies: 'string[]',
  InternalSuffixes: 'string[]',
  Resolvers: 'string[]',
  AccessLog: 'boolean',
  Subnet: 'string',
}

/** The HTTPS gateway and its domains (docs/api.md). */
export function registerGateway(app: FastifyInstance, m: ApiModules): void {
  const gateway = (): GatewayApi => m.cluster.features().gateway
  type Named = { Params: { name: string } }

  app.get('/shoal/gateway', async () => gatewayJson(await gateway().inspect()))

  app.post('/shoal/gateway/enable', async (request) => {
    const control = gateway()
    const body = strictObject<GatewayBody>(request.body ?? {}, GATEWAY_BODY, 'gateway')
    const rebind = Array.isArray(body.Constraints)
    return gatewayJson(
      await control.enable(
        (spec) => changedSpec(spec, body),
        body.Subnet ?? '',
        body.ACMEEABHMACKey,
        rebind,
        Boolean(body.DNSCredentials),
      ),
    )
  })

  app.post('/shoal/gateway/disable', async (_, reply) => {
    await gateway().disable()
    return reply.code(204).send()
  })

  app.get<Named>('/shoal/gateway/nodes/:name/logs', async (request, reply) => {
    const { name } = request.params
    const node = (await gateway().inspect()).nodes.find((n) => n.nodeId === name || n.hostname === name)
    if (!node)
      throw notFound('noSuchGateway', `node ${JSON.stringify(name)} is not a gateway: see \`shoal gateway ls\``)
    const connection = await m.cluster.nodeProxy()!.connect(node.nodeId, clientGone(request))
    const path = `${versionPrefix(request)}/containers/${GATEWAY_NAME}/logs${/\?.*/.exec(request.url)?.[0] ?? ''}`
    await forward(m, request, reply, connection, { path, isStream: false }).catch((caught: unknown) => {
      connection.destroy()
      throw caught
    })
    return reply
  })

  app.post<Named>('/shoal/stacks/:name/maintenance', async ({ params, body }): Promise<MaintenanceJson> => {
    const { Allow } = strictObject<{ readonly Allow?: string[] }>(body ?? {}, { Allow: 'string[]' }, 'maintenance')
    return {
      PendingGateways: await gateway().setMaintenance({ stack: params.name, enabled: true, allow: Allow ?? [] }),
    }
  })

  app.delete<Named>(
    '/shoal/stacks/:name/maintenance',
    async ({ params }): Promise<MaintenanceJson> => ({
      PendingGateways: await gateway().setMaintenance({ stack: params.name, enabled: false, allow: [] }),
    }),
  )

  app.get('/shoal/gateway/dependent-domains', async ({ query }): Promise<DependentDomainsJson> => {
    const change = { nodeIds: list(query as Query, 'node'), isDemotion: bool(query as Query, 'demote') }
    const { names, target } = await gateway().dependentDomains(change)
    return { Domains: names, Target: target }
  })

  app.get('/shoal/domains', async () => (await gateway().domains()).map((d) => domainJson(d, m.clock.now())))

  app.get<Named>('/shoal/domains/:name/explain', async (request) => {
    const domain = await gateway().explain(request.params.name)
    return {
      ...domainJson(domain, m.clock.now()),
      DNSError: domain.dnsError,
      Addresses: domain.addresses.map((a) => ({ Address: a.address, Gateway: a.gateway, Error: a.error })),
    }
  })

  app.post<Named>('/shoal/domains/:name/renew', async (request, reply) => {
    await gateway().renew(request.params.name)
    return reply.code(204).send()
  })
}

/** The settings after a request. Root, profile and binding belong to one directory, and are dropped with it. Pure. */
export function changedSpec(spec: GatewaySpec, body: GatewayBody): GatewaySpec {
  // Let's Encrypt has no external accounts, and would ignore the binding.
  if (
    body.ACMEEABKeyID &&
    (body.ACMEDirectory ?? (spec.acmeDirectory || DEFAULT_ACME_DIRECTORY)) === DEFAULT_ACME_DIRECTORY
  )
    throw invalid(
      'badGatewaySetting',
      "external account binding needs the directory of its CA, not Let's Encrypt's: set --acme URL",
    )
  if (body.ACMEEABKeyID !== '' && body.ACMEEABHMACKey === '')
    throw invalid('badGatewaySetting', 'the EAB HMAC key is empty: to remove the binding, set --acme-eab-kid ""')
  const acmeDirectory = body.ACMEDirectory ?? (spec.acmeDirectory || (body.Email ? DEFAULT_ACME_DIRECTORY : ''))
  const isSameCa = acmeDirectory === spec.acmeDirectory
  return {
    constraints: body.Constraints ?? spec.constraints,
    acmeDirectory,
    email: body.Email ?? (acmeDirectory === '' ? '' : spec.email),
    acmeCa: body.ACMERootCA ?? (isSameCa ? spec.acmeCa : ''),
    acmeProfile: body.ACMEProfile ?? (isSameCa ? spec.acmeProfile : ''),
    acmeEabKeyId: body.ACMEEABKeyID ?? (isSameCa ? spec.acmeEabKeyId : ''),
    trustedProxies: body.TrustedProxies ?? spec.trustedProxies,
    internalSuffixes: body.InternalSuffixes ?? spec.internalSuffixes,
    resolvers: body.Resolvers ?? spec.resolvers,
    disableAccessLog: !(body.AccessLog ?? !spec.disableAccessLog),
    dns: changedDns(body.DNSProvider === '' ? null : spec.dns, body),
  }
}

function changedDns(old: DnsSpec | null, body: GatewayBody): DnsSpec | null {
  const dns = {
    provider: body.DNSProvider ?? old?.provider ?? '',
    credentialsSecret: body.DNSCredentials ?? old?.credentialsSecret ?? '',
    domains: body.DNSDomains ?? old?.domains ?? [],
    propagationWaitMs: Math.ceil((body.DNSPropagationWait ?? (old?.propagationWaitMs ?? 0) * 1e6) / 1e6),
  }
  return dns.provider || dns.credentialsSecret || dns.domains.length > 0 || dns.propagationWaitMs ? dns : null
}

const gatewayJson = ({
  enabled,
  spec,
  internalCa,
  waitsFor,
  nodes,
}: GatewaySummary): WithOtherFields<GatewayFields> => ({
  Enabled: enabled,
  Spec: {
    Constraints: spec.constraints,
    Email: spec.email,
    ACMEDirectory: spec.acmeDirectory,
    ACMERootCA: spec.acmeCa,
    ACMEProfile: spec.acmeProfile,
    ACMEEABKeyID: spec.acmeEabKeyId,
    DNSProvider: spec.dns?.provider ?? '',
    DNSCredentials: spec.dns?.credentialsSecret ?? '',
    DNSDomains: spec.dns?.domains ?? [],
    DNSPropagationWait: (spec.dns?.propagationWaitMs ?? 0) * 1e6,
    TrustedProxies: spec.trustedProxies,
    InternalSuffixes: spec.internalSuffixes,
    Resolvers: spec.resolvers,
    AccessLog: !spec.disableAccessLog,
  },
  InternalCA: internalCa,
  ...(waitsFor.length > 0 && { WaitsFor: waitsFor.map(({ service, port }) => ({ Service: service, Port: port })) }),
  Nodes: nodes.map(
    (n): GatewayNodeJson => ({
      NodeID: n.nodeId,
      Hostname: n.hostname,
      Addr: n.address,
      State: n.error === null ? 'starting' : n.error === '' ? 'serving' : 'failed',
      Error: n.error ?? '',
      HAProxy: n.proxyVersion,
      ...(n.addressState && { PublicAddresses: n.publicAddresses, AddressState: n.addressState }),
    }),
  ),
})

const domainJson = (d: DomainSummary, nowMs: number): WithOtherFields<DomainFields> => ({
  Name: d.name,
  TLS: d.tls,
  Challenge: d.challenge,
  Wildcard: d.wildcard,
  Services: d.services,
  Routes: d.routes.map((r) => ({
    Path: r.path || '/',
    Service: r.service,
    Port: r.port,
    ReadyTasks: r.readyTasks,
    Protocol: r.protocol,
    Allow: r.allow,
    AuthSecret: r.authSecret,
    ErrorPageConfig: r.errorPageConfig,
    ...(r.compression && { Compress: r.compression }),
    ...(r.rateLimit && { RateLimit: r.rateLimit }),
    ...(r.headers.length > 0 && { Headers: r.headers.map(({ name, value }) => `${name}: ${value}`.trim()) }),
    ...(r.isInMaintenance && { Maintenance: true }),
    Error: r.error,
    FailingOn: r.failingOn,
  })),
  Redirects: d.redirects.map(({ path, url, service }) => ({ Path: path || '/', URL: url, Service: service })),
  RedirectTo: d.redirectTo,
  Certificate: d.certificate && {
    Issuer: d.certificate.issuer,
    Serial: d.certificate.serial,
    NotBefore: rfc3339(d.certificate.notBeforeMs),
    NotAfter: rfc3339(d.certificate.notAfterMs),
  },
  NextAttempt: d.nextAttemptMs === null ? null : rfc3339(Math.max(d.nextAttemptMs, Math.floor(nowMs))),
  Error: d.error,
  FailedAttempts: d.failedAttempts,
  ServedBy: d.servedBy,
  Gateways: d.gateways,
})
