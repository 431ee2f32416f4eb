// Updates of NAME.vN after the stack's file has got another content (docs/internals/secrets.md).
import { newObjectId } from '../../common/index.js'
import { type Payload, type PayloadKind, payloadName, resolveVersion, versionsOf } from '../objects/index.js'
import type { Transaction } from '../store/index.js'
import { renamedPayload, updateUsers, updateValue } from './secret-config-versions.js'

/** Whether `reference` is the name NAME.vN of this version, which is not the current one. */
export const isEarlierContent = (tx: Transaction, kind: PayloadKind, id: string, reference: string): boolean =>
  /\.v\d+$/.test(reference) &&
  tx.get(kind, id)?.replaced !== '' &&
  !tx.byName(kind, reference) &&
  resolveVersion(tx, kind, reference)?.id === id

/**
 * As `updateValue`, but on a copy that has the name `reference`. Only the services that mount that content get the
 * value; NAME keeps its own.
 */
export function updateEarlierContent(
  reference: string,
  ...[tx, kind, id, next, replaced, author = '']: Parameters<typeof updateValue>
): ReturnType<typeof updateValue> {
  const value: Payload = tx.get(kind, id)!
  if ('data' in next && Buffer.from(next.data).equals(value.spec!.data))
    return { id, warnings: [`${kind} ${reference} already has this value: nothing changed`] }
  const ofSameFile = versionsOf(tx, kind, payloadName(value)).filter((v) => v.fileNumber === value.fileNumber)
  const superseded = value.fileNumber > 0 && ofSameFile.every((v) => v.replaced !== '') ? ofSameFile : [value]
  for (const [i, version] of superseded.entries()) {
    const copy = { ...version, id: newObjectId(), meta: null, number: i + 1, fileNumber: 1, isDeployed: false }
    const isCurrent = version.id === id
    tx.create(kind, renamedPayload(copy, isCurrent ? reference : `${reference}@${i + 1}`, isCurrent ? '' : reference))
  }
  const updated = updateValue(tx, kind, tx.byName(kind, reference)!.id, next, replaced, author)
  const { warnings } = updateUsers(tx, kind, tx.get(kind, updated.id)!, replaced, author, { superseded })
  const note = `${kind} ${reference} is an earlier content of ${payloadName(value)}, which keeps its value`
  return { id: updated.id, warnings: [note, ...warnings] }
}
