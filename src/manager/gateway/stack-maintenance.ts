// The maintenance mode of stacks (docs/reference/gateway.md, "Maintenance mode"). Pure.
import type { DomainRoute, Node, SetMaintenanceRequest } from '#proto'
import { conflict, invalid, notFound } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { formatCidr, parseCidr } from '../ipam/cidr.js'
import { equal, millis, stackOf, usesGateway } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView, Transaction } from '../store/index.js'
import { currentStatus, selectedNodes } from './gateway-nodes.js'
import { quoted } from './labels.js'
import { ALLOW_ENTRIES_MAX } from './options.js'
import { maintenanceOf, requireRouteOptions } from './route-options.js'
import { serviceIdOf } from './routing-table.js'

/** Turns a stack's maintenance mode on or off. Idempotent. @throws invalid; notFound `stackNotFound`; conflict */
export function setMaintenance(tx: Transaction, { stack, enabled, allow }: SetMaintenanceRequest): void {
  const old = maintenanceOf(tx, stack)
  const services = tx
    .list('service')
    .filter(({ spec, pendingDelete }) => stack && stackOf(spec) === stack && !pendingDelete)
  if (!old && services.length === 0)
    throw notFound('stackNotFound', `stack ${quoted(stack)} not found: see \`shoal stack ls\``)
  if (!old && !enabled) return
  const cluster = tx.cluster()!
  if (enabled) {
    if (!cluster.gateway?.enabled || !(old || services.some(usesGateway)))
      throw conflict(
        'noDomain',
        `the gateway serves no domain of stack ${stack}, so it cannot show a maintenance page: see \`shoal domain ls\``,
      )
    requireRouteOptions(tx, 'maintenance mode')
  }
  const own = enabled ? [{ stack, allow: parseAllow(allow), sinceMs: old?.sinceMs ?? Math.floor(millis(tx.now)) }] : []
  if (equal(own[0] ?? null, old)) return
  const maintenance = [...cluster.gateway!.maintenance.filter((entry) => entry.stack !== stack), ...own]
  tx.update('cluster', { ...cluster, gateway: { ...cluster.gateway!, maintenance } })
}

function parseAllow(entries: readonly string[]): string[] {
  if (entries.length > ALLOW_ENTRIES_MAX)
    throw invalid(
      'badAddress',
      `--allow has ${entries.length} entries: give at most ${ALLOW_ENTRIES_MAX}, or larger subnets`,
    )
  const cidrs = entries.map((entry) => {
    const cidr = parseCidr(entry)
    if (!cidr)
      throw invalid('badAddress', `--allow: ${quoted(entry)} is not an IP address or a subnet, such as 192.0.2.0/24`)
    return formatCidr(cidr)
  })
  return [...new Set(cidrs)]
}

/** Returns the gateways that have yet to apply the stored maintenance mode of a stack, whether that is on or off. */
export function pendingGateways(view: ReadView, stack: string): readonly Node[] {
  const isOwn = (route: DomainRoute): boolean => stackOf(view.get('service', serviceIdOf(route))?.spec) === stack
  const domains = view.list('domain').filter(({ routes }) => routes.some(isOwn))
  const wanted = maintenanceOf(view, stack)
  const isStored = domains.every(({ routes }) =>
    routes.filter(isOwn).every(({ options }) => equal(options?.maintenance ?? null, wanted)),
  )
  const version = domains.reduce((max, { meta }) => Math.max(max, meta?.version?.index ?? 0), 0)
  return selectedNodes(view).filter((node) => !isStored || (currentStatus(view, node)?.domainsVersion ?? 0) < version)
}

/** Reports the stacks in maintenance mode, so that nobody forgets to turn it off. */
export const maintenanceProblems: ProblemRule = (view) =>
  (view.cluster()?.gateway?.maintenance ?? []).map(
    ({ stack, allow, sinceMs }): Problem => ({
      kind: 'stack_in_maintenance',
      subject: { type: 'stack', name: stack },
      cause: `is in maintenance mode, so visitors get status 503${allow.length > 0 ? `, except those from ${listOf(allow)}` : ''}`,
      sinceMs,
      ...remedy(step`when the work is done: shoal gateway maintenance off ${stack}`),
    }),
  )
