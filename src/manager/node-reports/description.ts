import { type Node, NodeDescription, RejectedReport } from '#proto'
import { printable } from '../../common/printable.js'
import { isLostNode, isManager, limitSize } from '../objects/index.js'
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
  const description = { ...message }
  const rejected = RejectedReport.create({ oversizedFields: [...cleared] })
  const stored = node.description
  if (stored && !isManager(node)) {
    if (renameObjection(view, node, hostname) !== null) {
      description.hostname = stored.hostname
      rejected.hostname = hostname
    }
    const { dataPathAddress } = description
    const isProven = dataPathAddress === stored.dataPathAddress || dataPathAddress === address
    if (!isProven && isAddressTaken(view, node, dataPathAddress)) {
      description.dataPathAddress = stored.dataPathAddress
      rejected.conflictingFields.push('dataPathAddress')
    }
    if (description.dataPathKeys.some((key) => !stored.dataPathKeys.includes(key)) && isKeyTaken(view, node, message)) {
      description.dataPathKeys = stored.dataPathKeys
      rejected.conflictingFields.push('dataPathKeys')
    }
  }
  return { ...node, description, rejected: nullIfEmpty(rejected) }
}

const isAddressTaken = (view: ReadView, { id }: Node, address: string): boolean =>
  address !== '' && view.list('node').some((other) => other.id !== id && other.description?.dataPathAddress === address)

/**
 * WireGuard identifies a peer by its key, so a second node with that key would replace the first on all others. A host
 * that has joined again has the keys of its former node, which is down or has the same address.
 */
function isKeyTaken(view: ReadView, node: Node, { dataPathKeys }: NodeDescription): boolean {
  const keys = new Set(dataPathKeys)
  const isFormerSelf = (other: Node): boolean =>
    isLostNode(other) || other.description?.dataPathAddress === node.description?.dataPathAddress
  return view
    .list('node')
    .some(
      (other) =>
        other.id !== node.id && !isFormerSelf(other) && other.description?.dataPathKeys.some((key) => keys.has(key)),
    )
}
