import type { Domain, Node } from '#proto'
import { timeText } from '../../common/index.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { activeAddressJobs, clusterMs, isLostNode, isManager, usesGateway } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { nodeFailure } from '../problems/problem-key.js'
import { inProject, projectOf } from '../problems/projects.js'
import type { ReadView } from '../store/index.js'
import { constraintsOf, unboundNodes } from './binding.js'
import { gatewayError, nodeName, selectedNodes } from './gateway-nodes.js'
import { secretOf } from './labels.js'
import { EXPIRY_WARNING_MS, START_OVERDUE_MS } from './options.js'
import { portHolders, waitingText } from './port-holders.js'
import { RoutingTable, serviceName } from './routing-table.js'
import { isInUse, isManaged } from './schedule.js'
import { certificateError } from './summaries.js'

/** Gateways that do not serve, labels that do not apply, failed orders, and certificates near their expiry. */
export const gatewayProblems: ProblemRule = (view, nowMs, clusterNowMs = nowMs) => {
  const isEnabled = view.cluster()?.gateway?.enabled ?? false
  if (!isEnabled && !view.list('service').some(usesGateway)) return []
  const domains = view.list('domain').filter(isInUse)
  const nodes = selectedNodes(view)
  const problems = labelProblems(view)
  const [holder] = isEnabled ? portHolders(view) : []
  if (holder && domains.length > 0)
    problems.push({
      kind: 'gateway_missing',
      isCritical: true,
      subject: { type: 'swarm', name: '' },
      cause: `serves no domains: ${waitingText(holder)}`,
      ...inProject(step`close that port with \`shoal protect --close-port ${String(holder.port)}\``),
    })
  if (!holder && nodes.length === 0 && (isEnabled || domains.length > 0))
    problems.push({
      kind: 'gateway_missing',
      isCritical: domains.length > 0,
      subject: { type: 'swarm', name: '' },
      cause: `serves no domains: ${isEnabled ? "no node meets the gateway's constraints" : 'the gateway is not enabled'}`,
      ...remedy(
        isEnabled ? step`see the constraints: shoal gateway inspect` : step`shoal gateway enable --email ADDRESS`,
      ),
    })
  if (!isEnabled) return problems
  return [
    ...problems,
    ...unboundProblems(view),
    ...nodes.flatMap((node) => nodeProblems(view, node, clusterNowMs)),
    ...legoProblems(view),
    ...credentialsProblems(view),
    ...view
      .list('domain')
      .filter((domain) => isManaged(domain, view.cluster()?.gateway))
      .flatMap((domain) => [...failureProblems(view, domain, nodes), ...expiryProblems(domain, nowMs)]),
  ]
}

function labelProblems(view: ReadView): Problem[] {
  const { errors, pageErrors } = new RoutingTable(view)
  return [...new Set([...errors.keys(), ...pageErrors.keys()])].map((id) => {
    const name = serviceName(view.get('service', id))
    return {
      kind: 'domain_label_invalid',
      isCritical: errors.has(id),
      subject: { type: 'service', name },
      cause: errors.has(id)
        ? `has a domain that is not served: ${errors.get(id)}`
        : `has an error page that is not used: ${pageErrors.get(id)}`,
      ...(projectOf(view.get('service', id))
        ? inProject(step`correct its domain with \`shoal protect --domain SERVICE=NAME\``)
        : remedy(step`correct its labels: shoal service update --label-add KEY=VALUE ${name}`)),
    }
  })
}

function unboundProblems(view: ReadView): Problem[] {
  const gateway = view.cluster()!.gateway!
  const flags = constraintsOf(gateway).flatMap((constraint) => ['--constraint', constraint])
  return unboundNodes(view, gateway)
    .filter((node) => !isLostNode(node))
    .map((node) => ({
      kind: 'gateway_node_unconfirmed',
      subject: { type: 'node', name: nodeName(node), id: node.id },
      cause: `is no gateway: node ${node.id} meets the gateway's constraints by its own report, but did not when they were set`,
      ...remedy(step`if it is meant to get the domains' private keys: shoal gateway enable ${flags}`),
    }))
}

const legoProblems = (view: ReadView): Problem[] =>
  Object.entries(view.cluster()!.gateway!.legoErrors).flatMap(([id, error]) => {
    const node = view.get('node', id)
    if (!node || !isManager(node)) return []
    return {
      kind: 'lego_unusable',
      subject: { type: 'node', name: nodeName(node), id },
      cause: `cannot order certificates by DNS-01 when it is the leader: ${error}`,
      remedy: 'install the same lego on all managers',
    }
  })

/** The last result counts until a new version of the secret has been tested. */
function credentialsProblems(view: ReadView): Problem[] {
  const { spec, dnsCredentialsCheck } = view.cluster()!.gateway!
  if (!spec?.dns || !dnsCredentialsCheck?.error) return []
  return [
    {
      kind: 'dns_credentials_failed',
      subject: { type: 'swarm', name: '' },
      cause: `cannot renew certificates by DNS-01: ${dnsCredentialsCheck.error}`,
      ...remedy(
        'correct the secret',
        step`or return to its last version: shoal secret rollback ${spec.dns.credentialsSecret}`,
      ),
    },
  ]
}

function nodeProblems(view: ReadView, node: Node, nowMs: number): Problem[] {
  const changedMs = Math.max(...[node, view.cluster()].map((object) => clusterMs(object?.meta?.updatedAt)))
  const error = gatewayError(view, node) ?? (nowMs > changedMs + START_OVERDUE_MS ? 'it has not finished starting' : '')
  if (!error) return []
  const alternative = activeAddressJobs(view).length > 0 ? '' : ', or take its address out of DNS'
  return [
    {
      kind: 'gateway_not_serving',
      causedBy: nodeFailure(node.id),
      subject: { type: 'node', name: nodeName(node) },
      cause: `does not serve as a gateway: ${error}`,
      ...remedy(`${isLostNode(node) ? 'bring it back' : 'correct that'}${alternative}`, step`see: shoal gateway ls`),
    },
  ]
}

function failureProblems(view: ReadView, domain: Domain, nodes: readonly Node[]): Problem[] {
  const error = certificateError(view, domain, nodes)
  if (error === '') return []
  return [
    {
      kind: 'certificate_failed',
      isCritical: !domain.certificate,
      subject: { type: 'domain', name: domain.id },
      cause: `${domain.certificate ? 'gets no new certificate' : 'has no certificate'}: ${error}`,
      ...remedy(step`shoal domain explain ${domain.id}`),
      ...(domain.failure ? { sinceMs: domain.failure.sinceMs } : {}),
    },
  ]
}

function expiryProblems({ id, tls, certificate, wildcard }: Domain, nowMs: number): Problem[] {
  // A shared certificate is reported once, for its wildcard.
  if (!certificate || tls === 'none' || certificate.source === `wildcard:${wildcard}`) return []
  const { notBeforeMs, notAfterMs, renewAtMs } = certificate
  const sinceMs = Math.max(renewAtMs, notAfterMs - Math.min(EXPIRY_WARNING_MS, (notAfterMs - notBeforeMs) / 6))
  if (nowMs < sinceMs) return []
  const secret = secretOf(tls)
  return [
    {
      kind: 'certificate_expiring',
      isCritical: nowMs >= notAfterMs,
      subject: { type: 'domain', name: id },
      cause: `has a certificate that ${nowMs < notAfterMs ? 'expires' : 'expired'} at ${timeText(notAfterMs)}`,
      ...remedy(secret ? step`replace it: shoal secret update ${secret} FILE` : step`shoal domain explain ${id}`),
      sinceMs,
    },
  ]
}
