import { type Domain, GatewayAssignment, GatewayUpdate, ManagerMessage, ServedDomain } from '#proto'
import { barrierTargets } from '../failover/barriers.js'
import { wantsFailover } from '../failover/obstacles.js'
import { isGatewayNode } from '../gateway/gateway-nodes.js'
import { gatewayAttachment } from '../gateway/network.js'
import { DOMAINS_PER_MESSAGE } from '../gateway/options.js'
import { healthIdOf } from '../gateway/reachability.js'
import { filesOfRoutes } from '../gateway/route-files.js'
import { isInUse } from '../gateway/schedule.js'
import { isDraining, reachesFewerRoutes, unreachableRoutes } from '../gateway/unreachable-routes.js'
import { equal, isGatewayAttachment } from '../objects/index.js'
import type { ReadView, StoreEvent } from '../store/index.js'
import type { DispatcherSession } from './session.js'

type Recipient = Pick<DispatcherSession, 'nodeId' | 'send'>

/** Sends gateway nodes their settings and the domains. No other node gets a certificate's key or a password file. */
export class GatewayFeed {
  /** The assignment that each session got last; null if it was told that the node is no gateway. */
  readonly #sent = new WeakMap<Recipient, GatewayAssignment | null>()
  /** The nodes whose last assignment made them gateways. */
  readonly #gatewayNodes = new Set<string>()
  /** The gateways with unreachable routes, whose assignments depend on the other gateways. */
  readonly #comparedNodes = new Set<string>()
  readonly #changedDomains = new Set<string>()
  readonly #changedNodes = new Set<string>()
  #haveSettingsChanged = false
  /** Whether an assignment has had barriers. */
  #hasBarriers = false

  /** Returns whether the event has to be sent to nodes. */
  handleEvent(event: StoreEvent): boolean {
    if (event.kind === 'domain') this.#changedDomains.add(event.object.id)
    else if (event.kind === 'cluster' && event.object.gateway) this.#haveSettingsChanged = true
    else if (event.kind === 'task' && isGatewayAttachment(event.object)) this.#changedNodes.add(event.object.nodeId)
    else if (event.kind === 'node' && event.object.description?.gateway) this.#changedNodes.add(event.object.id)
    else if (this.#affectsBarriers(event)) for (const nodeId of this.#gatewayNodes) this.#changedNodes.add(nodeId)
    else return false
    for (const nodeId of this.#comparedNodes) this.#changedNodes.add(nodeId)
    return true
  }

  #affectsBarriers({ kind, object, old }: StoreEvent): boolean {
    if (this.#gatewayNodes.size === 0) return false
    if (kind === 'volume') return wantsFailover(object) || (old !== null && wantsFailover(old))
    if (kind === 'projectRecord') return object.hasBarriers !== old?.hasBarriers
    return kind === 'service' && this.#hasBarriers
  }

  /** Sends the whole state, at the start of a session and after a snapshot. */
  sendFull(view: ReadView, session: Recipient): void {
    this.#sent.delete(session)
    // A cluster that never had a gateway sends nothing, unless it was restored from before a node became one.
    if (view.cluster()?.gateway || view.get('node', session.nodeId)?.description?.gateway)
      this.#send(view, session, true)
  }

  /** The sessions that the next `flush` may send something to. `sessions`: all of them, by node id. */
  affected<S extends Recipient>(sessions: ReadonlyMap<string, S>): S[] {
    if (this.#haveSettingsChanged) return [...sessions.values()]
    const nodeIds = new Set([...this.#changedNodes, ...(this.#changedDomains.size > 0 ? this.#gatewayNodes : [])])
    return [...nodeIds].flatMap((id) => sessions.get(id) ?? [])
  }

  /** Sends the changes since the last call. */
  flush(view: ReadView, sessions: readonly Recipient[]): void {
    for (const session of sessions) {
      const mayBeReassigned = this.#haveSettingsChanged || this.#changedNodes.has(session.nodeId)
      if (mayBeReassigned || (this.#changedDomains.size > 0 && this.#sent.get(session)))
        this.#send(view, session, mayBeReassigned)
    }
    this.#changedDomains.clear()
    this.#changedNodes.clear()
    this.#haveSettingsChanged = false
  }

  #send(view: ReadView, session: Recipient, mayBeReassigned: boolean): void {
    const before = this.#sent.get(session)
    const assignment = mayBeReassigned ? assignmentOf(view, session.nodeId) : (before ?? null)
    this.#sent.set(session, assignment)
    this.#hasBarriers ||= Boolean(assignment?.barriers.length)
    if (assignment) this.#gatewayNodes.add(session.nodeId)
    else this.#gatewayNodes.delete(session.nodeId)
    if (unreachableRoutes(view.get('node', session.nodeId)) > 0) this.#comparedNodes.add(session.nodeId)
    else this.#comparedNodes.delete(session.nodeId)
    const full = !before
    const names = !assignment ? [] : full ? view.list('domain').map((d) => d.id) : [...this.#changedDomains]
    if (names.length === 0 && equal(before, assignment)) return
    const routes = names.flatMap((name) => view.get('domain', name)?.routes ?? [])
    // One file in each message, since they may be large.
    const updates = filesOfRoutes(view, routes).map((file) => GatewayUpdate.create({ files: [file] }))
    for (let from = 0; from === 0 || from < names.length; from += DOMAINS_PER_MESSAGE) {
      const gateway = GatewayUpdate.create()
      for (const name of names.slice(from, from + DOMAINS_PER_MESSAGE)) {
        const domain = view.get('domain', name)
        if (domain && isInUse(domain)) gateway.domains.push(toServedDomain(domain))
        else gateway.removedDomains.push(name)
      }
      updates.push(gateway)
    }
    for (const [i, update] of updates.entries()) {
      const gateway = { ...update, assignment, full: full && i === 0, more: i < updates.length - 1 }
      session.send(ManagerMessage.create({ gateway }))
    }
  }
}

function assignmentOf(view: ReadView, nodeId: string): GatewayAssignment | null {
  const [node, gateway] = [view.get('node', nodeId), view.cluster()?.gateway]
  const attachment = node && isGatewayNode(view, node) ? gatewayAttachment(view, nodeId)?.networks[0] : null
  const address = attachment?.addresses[0]?.split('/')[0]
  if (!gateway || !attachment || !address) return null
  return GatewayAssignment.create({
    revision: gateway.revision,
    network: attachment.network,
    address,
    accountThumbprint: gateway.accountThumbprint,
    trustedProxies: gateway.spec?.trustedProxies ?? [],
    accessLog: !gateway.spec?.disableAccessLog,
    healthId: healthIdOf(nodeId),
    isDraining: isDraining(node),
    reachesFewerRoutes: reachesFewerRoutes(view, node),
    barriers: barrierTargets(view, nodeId),
  })
}

const toServedDomain = ({ id, meta, routes, redirects, redirectTo, tls, certificate }: Domain): ServedDomain =>
  ServedDomain.create({
    name: id,
    version: meta?.version?.index ?? 0,
    routes,
    redirects,
    redirectTo: redirectTo && `${tls === 'none' ? 'http' : 'https'}://${redirectTo}`,
    https: tls !== 'none',
    acme: tls === 'acme',
    pem: tls !== 'none' && certificate ? certificate.chain + certificate.key : '',
  })
