// What each command announces about the data. A verb without an entry has to keep all of it.
import type { Command, Verb } from './command.js'
import type { Contents, Outcome } from './driver.js'
import type { Stack } from './stack.js'
import { Violation } from './violation.js'

export interface EffectContext {
  readonly stack: Stack
  readonly command: Command
  /** Whether the operator has asked for, or was told of, a loss of this volume's writes. */
  readonly acceptsLoss: (volume: string) => boolean
}

/** Reads what it needs before the command. The function that it returns updates the model after the command. */
type Effect = (context: EffectContext) => Promise<(outcome: Outcome) => void>

/** A backup that the operator has made. */
export interface Backup {
  readonly id: string
  /** The volume or group whose repository has it. */
  readonly owner: string
  readonly contents: Contents
}

const backUp: Effect = async ({ stack, command }) => {
  const owner = stack.ownerOf(command.args[0]!)
  const contents = Object.fromEntries(stack.volumesOf(owner).map((volume) => [volume, stack.model(volume).current]))
  return ({ output }) => {
    const id = /Saved backup (\w+)/.exec(output)?.[1]
    if (id) stack.backups.push({ id, owner, contents })
  }
}

const restore: Effect = async ({ stack, command, acceptsLoss }) => {
  const name = command.args[0]!
  const members = stack.volumesOf(name)
  return ({ output }) => {
    const id = /Restored backup (\w+)/.exec(output)?.[1]
    if (!id) return
    const backup = stack.backups.find((known) => known.id === id)
    if (!backup && !command.flags.snapshot)
      throw new Violation('restore-default', `the restore of ${name} took the backup ${id}, which a repair has saved`)
    for (const volume of stack.volumes.filter(acceptsLoss)) {
      const model = stack.model(volume)
      const writes = backup ? backup.contents[volume] : []
      if (writes && members.includes(volume)) model.replace([writes])
      // A former member comes back if its data is lost, and a lost member may get a backup of its own.
      else if (stack.isGroup(name) && !stack.isReady(volume)) model.allow(stack.backupsOf(volume))
    }
  }
}

const adopt: Effect = async ({ stack, command: { args, flags }, acceptsLoss }) => {
  const [name = '', node] = args
  const host = stack.status.readyNodes.get(node ?? '') ?? node
  const members = stack.volumesOf(name)
  const copies = (await stack.copies()).filter(({ id, isRetired, owner, volume, host: at }) => {
    if (owner !== name && volume !== name) return false
    return flags.copy ? id === flags.copy : at === host && isRetired === Boolean(flags.retired)
  })
  return ({ ok }) => {
    if (!ok) return
    stack.log(
      `that can be ${copies.map(({ volume, writes }) => `${volume} with [${writes}]`).join(', ') || 'no known copy'}`,
    )
    for (const volume of stack.volumes.filter(acceptsLoss)) {
      const alternatives = copies.filter((copy) => copy.volume === volume).map(({ writes }) => writes)
      if (members.includes(volume)) stack.model(volume).replace(alternatives)
      // A former member comes back if its data is lost, or if the operator insists on this copy.
      else if (!stack.isReady(volume) || flags.copy || !flags.retired) stack.model(volume).allow(alternatives)
    }
  }
}

const abandon: Effect = async ({ stack, command, acceptsLoss }) => {
  const volumes = stack.volumesOf(command.args[0]!).filter(acceptsLoss)
  return ({ ok }) => {
    if (ok) for (const volume of volumes) stack.model(volume).replace([[]])
  }
}

const remove: Effect = async ({ stack, command, acceptsLoss }) => {
  const volumes = stack.volumesOf(command.args[0]!).filter(acceptsLoss)
  return ({ ok }) => {
    if (ok) for (const volume of volumes) stack.model(volume).remove()
  }
}

/** The effect of `volume prune --retired` on one stack. */
export async function prune({ stack }: Pick<EffectContext, 'stack'>): ReturnType<Effect> {
  const retired = (await stack.copies()).filter(({ isRetired }) => isRetired)
  return ({ output }) => {
    const deleted = output.split('\n')
    for (const { volume, owner, host, writes } of retired)
      if (deleted.includes(`${owner} on ${host}`)) stack.model(volume).prune(writes)
  }
}

export const EFFECTS: Partial<Record<Verb, Effect>> = {
  'backup run': backUp,
  'volume restore': restore,
  'volume adopt': adopt,
  'volume abandon': abandon,
  'volume rm': remove,
  'volume prune': prune,
}
