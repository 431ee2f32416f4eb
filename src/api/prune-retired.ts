import { CopyState, type VolumeCopy } from '#proto'
import { ShoalError } from '../common/index.js'
import type { ClusterVolume } from '../manager/index.js'

/** The node has refused, and changed nothing. */
const HTTP_CONFLICT = 409

export interface PruneRetiredModules {
  readonly list: () => Promise<readonly ClusterVolume[]>
  readonly hostname: (nodeId: string) => string
  /** Called when a node is asked to remove a copy of the volume. */
  readonly onRemoval?: (name: string) => void
  /** Selects a deployer's own copies. Absent for an admin. */
  readonly isOwn?: ((copy: VolumeCopy) => boolean) | undefined
  /** Has a node remove a copy. Calls `onSent` once the node may have got the request. */
  readonly remove: (nodeId: string, copyId: string, onSent: () => void) => Promise<{ readonly Size: number }>
}

/** `volume prune --retired`. Without `names`, it keeps the copies of each volume whose current data may be unusable. */
export async function pruneRetiredCopies(
  names: readonly string[],
  { list, hostname, isOwn, onRemoval, remove }: PruneRetiredModules,
): Promise<{ Deleted: object[]; SpaceReclaimed: number; Warnings: string[] }> {
  const deleted: object[] = []
  const warnings = new Set<string>()
  let bytes = 0
  for (const { name, group, copies, groupCopies } of await list()) {
    if (names.length > 0 && !names.includes(name)) continue
    const isNamedAlone = group && names.includes(name) && !names.includes(group.name)
    if (isNamedAlone && groupCopies.some(({ copy }) => copy.state === CopyState.COPY_RETIRED))
      warnings.add(
        `kept the retired copies of the group of volume ${name}: remove them with --filter name=${group.name}`,
      )
    for (const { node, copy } of copies) {
      if (copy.state === CopyState.COPY_ACTIVE || copy.state === CopyState.COPY_STANDBY) continue
      if (isOwn && !isOwn(copy)) continue
      let isSent = false
      try {
        // A removal can take minutes, so each has its own check. A group's copy also has the members that have left.
        const current = names.length > 0 ? [] : (await list()).filter((v) => v.unusable !== '')
        const affected = current.find((v) => v.name === name) ?? current.find((v) => copy.members.includes(v.name))
        if (affected) {
          warnings.add(
            `kept the retired copies of volume ${affected.name}, which is ${affected.unusable}: they may be its last data`,
          )
          continue
        }
        const { Size } = await remove(node.id, copy.id, () => {
          isSent = true
          onRemoval?.(name)
        })
        deleted.push({ Name: name, NodeID: node.id, Hostname: hostname(node.id), Size })
        bytes += Size
      } catch (caught) {
        const { message, fields } = ShoalError.from(caught)
        const outcome = isSent && fields.status !== HTTP_CONFLICT ? 'could not confirm the removal of' : 'kept'
        warnings.add(`${outcome} a copy of volume ${name} on ${hostname(node.id)}: ${message}`)
      }
    }
  }
  return { Deleted: deleted, SpaceReclaimed: bytes, Warnings: [...warnings] }
}
