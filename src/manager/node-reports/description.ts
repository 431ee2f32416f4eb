import { type Node, NodeDescription, RejectedReport } from '#proto'
import { canonicalIp } from '../../common/ip.js'
import { printable } from '../../common/printable.js'
import { isManager, limitSize, usesWireGuard } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { nullIfEmpty, renameObjection } from './hostname.js'
import { DESCRIPTION_BYTES_MAX, HOSTNAME_LENGTH_MAX } from './options.js'

/**
 * The node with what the managers accept of the description that it has reported. Pure.
 *
 * @param address the source address of the node's session
 */
export function withDescription(view: ReadView, node: Node, reported: NodeDescription, address: string): Node {
  const hostname = printable(reported.hostname.slice(0, HOSTNAME_LENGTH_MAX), HOSTNAME_LENGTH_MAX)
  const { message, cleared } = limitSize(NodeDescription, { ...reported, hostname }, DESCRIPTION_BYTES_MAX)
  const description = {
    ...message,
    dataPathAddress: canonicalIp(message.dataPathAddress),
    dataPath: view.cluster()?.dataPath ?? null,
  }
  const rejected = RejectedReport.create({ oversizedFields: [...cleared] })
  const stored = node.description
  if (stored && !isManager(node)) {
    if (renameObjection(view, node, hostname) !== null) {
      description.hostname = stored.hostname
      rejected.hostname = hostname
    }
    const { dataPathAddress } = description
    const wasChecked = dataPathAddress === stored.dataPathAddress && !hasPrivateAddress(view, stored)
    const needsCheck = !wasChecked && dataPathAddress !== address && !hasPrivateAddress(view, description)
    if (needsCheck && isAddressTaken(view, node, dataPathAddress)) {
      description.dataPathAddress = stored.dataPathAddress
      description.isBehindNat = stored.isBehindNat
      rejected.conflictingFields.push('dataPathAddress')
    }
  }
  const storedKeys = stored?.dataPathKeys ?? []
  const newKeys = description.dataPathKeys.filter((key) => !storedKeys.includes(key))
  if (newKeys.length > 0 && isKeyTaken(view, node, new Set(newKeys), address)) {
    description.dataPathKeys = storedKeys
    rejected.conflictingFields.push('dataPathKeys')
  }
  return { ...node, description, rejected: nullIfEmpty(rejected) }
}

/** Sites behind different NATs use the same private addresses. Only the WireGuard data path has such sites. */
const hasPrivateAddress = (view: ReadView, { isBehindNat }: NodeDescription): boolean =>
  isBehindNat && usesWireGuard(view.cluster())

function isAddressTaken(view: ReadView, node: Node, address: string): boolean {
  const hasIt = ({ id, description }: Node): boolean =>
    id !== node.id && description?.dataPathAddress === address && !hasPrivateAddress(view, description)
  return address !== '' && view.list('node').some(hasIt)
}

/** WireGuard identifies a peer by its key, so a second node with that key would replace the first on all others. */
function isKeyTaken(view: ReadView, node: Node, keys: ReadonlySet<string>, address: string): boolean {
  // A host with an older version keeps its keys when it leaves and joins again.
  const isSameHost = (other: Node): boolean =>
    other.id === node.id || (!usesWireGuard(view.cluster()) && other.status?.address === address)
  return view
    .list('node')
    .some((other) => !isSameHost(other) && other.description?.dataPathKeys.some((key) => keys.has(key)))
}
