import { isIP } from 'node:net'
import { AddressUse, type MissingAddress, type Node, NodeState } from '#proto'
import { printable } from '../../common/printable.js'
import { onHost, remedy, step } from '../../common/rules/remedy.js'
import { millis } from '../objects/index.js'
import type { Problem, ProblemRule, Subject } from './contract.js'
import { nodeNames } from './node-names.js'
import { nodeName } from './node-rules.js'

/** A node that goes down later than this after its manager's change of address, in ms, has learned the new one. */
const LOST_WITHIN_MS = 5 * 60_000

const USES: Readonly<Record<AddressUse, { readonly name: string; readonly flag: string }>> = {
  [AddressUse.ADDRESS_ADVERTISE]: { name: 'advertised address', flag: '--advertise-addr' },
  [AddressUse.ADDRESS_DATA_PATH]: { name: 'data path address', flag: '--data-path-addr' },
  [AddressUse.ADDRESS_LISTEN]: { name: 'listen address', flag: '--listen-addr' },
}

/** Nodes that have lost an address, and workers that have lost their only manager by its change of address. */
export const addressProblems: ProblemRule = (view) => {
  const nodes = view.list('node')
  return nodes.flatMap((node) => {
    const subject = { type: 'node', name: nodeName(node), id: node.id } as const
    // The last report of a node that is down may say why it is.
    const missing = node.description?.networkStatus?.missingAddress
    return [...(missing ? [missingAddressProblem(subject, missing)] : []), ...lostWorkers(subject, node, nodes)]
  })
}

/** The problem of a node that has not replaced an address by itself. */
export function missingAddressProblem(subject: Subject, missing: MissingAddress): Problem {
  const { name, flag } = USES[missing.use] ?? USES[AddressUse.ADDRESS_ADVERTISE]
  // One of them goes into a command.
  const current = missing.currentAddresses.filter((address) => isIP(address) !== 0)
  const has = current.length > 0 ? `now has ${current.join(', ')}` : 'is gone or has no address'
  const next = current.length === 1 ? current[0]! : 'ADDRESS'
  return {
    kind: 'address_missing',
    subject,
    cause: printable(`its ${name} ${missing.address} is on no interface; ${missing.interfaceName} ${has}`),
    ...remedy(
      'restore the address',
      onHost(subject.name, step`or run on ${subject.name}: shoal node update ${flag} ${next} self`),
    ),
  }
}

function lostWorkers(subject: Subject, manager: Node, nodes: readonly Node[]): Problem[] {
  const changedMs = millis(manager.description?.networkStatus?.addressChangedAt ?? null)
  const address = manager.managerStatus?.address
  if (!address || changedMs === 0) return []
  const lost = nodes.filter(
    (n) =>
      !n.managerStatus &&
      n.status?.state !== NodeState.NODE_READY &&
      millis(n.meta?.updatedAt ?? null) < changedMs + LOST_WITHIN_MS,
  )
  if (lost.length === 0) return []
  return [
    {
      kind: 'manager_address_changed',
      subject,
      cause: `has the new address ${address}, and these workers know only the old one: ${nodeNames(lost)}`,
      ...remedy(onHost(nodeName(lost[0]!), step`run on each of them: shoal node update --manager ${address} self`)),
      sinceMs: changedMs,
    },
  ]
}
