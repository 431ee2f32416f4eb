// What has to hold for a deployer's commands (docs/reference/deployers.md and quotas.md).
import type { Checkout } from '../checkout.js'
import type { Model } from '../model/model.js'
import { ROW } from '../model/stack.js'
import type { Command, Terminal } from '../terminal.js'
import { Violation } from '../violation.js'

/** The name of the user who may deploy a stack, and no other. */
export const deployerOf = (stack: string): string => `ci-${stack.replace('_', '-')}`

/** Where `volume cp` puts its files, in a checkout. */
export const DOWNLOADS = './downloads'

/** Above what the generated rows add to a retired copy, and below the smallest step between two generated sizes. */
const RETIRED_BYTES_MAX = 40e6

/** Fails if a deployer has got the names or texts of another stack's rows, or has changed another stack. */
export function checkIsolation(model: Model, command: Command): void {
  const { user, line, args, status, checkout } = command
  const own = [...model.stacks.values()].find(({ name }) => deployerOf(name) === user)
  if (!own) return
  const fail = (text: string): Violation => new Violation('isolation', `${user} ${text}: shoal ${line}`, own.name)
  const seen = [command.output, ...checkout.files(DOWNLOADS).flat()].join('\n')
  for (const { name } of model.stacks.values())
    if (name !== own.name && !own.copiedFrom.has(name) && seen.includes(`${ROW}${name}-`))
      throw fail(`has read rows of ${name}`)
  const external =
    args[0] === 'deploy' ? Object.values(checkout.project.volumes ?? {}).flatMap(({ name }) => name ?? []) : []
  const other = [...args, ...external]
    .map((arg) => model.ownerOf(arg.replace(/^POINT:\d+:|:.*/g, '')))
    .find((s) => s && s !== own)
  if (other && status === 0 && command.stdout !== '') throw fail(`has used ${other.name}`)
}

/** A stack's usage of its quota, and the copies of its data. */
export interface Usage {
  readonly replicas: readonly [used: number, limit: number]
  readonly bytes: readonly [used: number, limit: number]
  readonly volumes: number
  readonly retiredCopies: number
}

function parseUsage(text = ''): [number, number] {
  const [used = 0, limit = 0] = text.split(' / ').map((part) => {
    const [, number, unit = ''] = /^([\d.]+)([KMGT]?)/.exec(part) ?? []
    return number ? Number(number) * 1024 ** ' KMGT'.indexOf(unit || ' ') : Infinity
  })
  return [used, limit]
}

export async function measureUsage(terminal: Terminal, model: Model, checkout: Checkout): Promise<Usage> {
  const stack = checkout.project.name
  const [quota] = await terminal.query<Record<string, string>>(`stack quota ls --format json ${stack}`, checkout)
  const listed = (await terminal.run('volume ls --cluster -q', checkout)).stdout.split('\n')
  const names = listed.filter((name) => model.ownerOf(name)?.name === stack)
  type Volume = { readonly Copies: readonly { readonly ID: string; readonly State: string }[] }
  const volumes =
    names.length > 0 ? await terminal.query<Volume>(`volume inspect --cluster ${names.join(' ')}`, checkout) : []
  const retired = volumes.flatMap(({ Copies }) => Copies).filter(({ State }) => State === 'retired')
  return {
    replicas: parseUsage(quota?.Replicas),
    bytes: parseUsage(quota?.VolumeSize),
    volumes: names.length,
    retiredCopies: new Set(retired.map(({ ID }) => ID)).size,
  }
}

/** A deployer cannot raise the usage above the limit. One copy may exceed it, since a restore must be possible. */
export function checkQuota({ line, status, user, checkout, output }: Command, before: Usage, after: Usage): void {
  const fail = (text: string): Violation =>
    new Violation('quota', `${user} ${text}: shoal ${line}`, checkout.project.name)
  const [[replicas, replicasMax], [bytes, bytesMax]] = [after.replicas, after.bytes]
  if (status === 0 && replicas > replicasMax && replicas > before.replicas[0])
    throw fail(`has ${replicas} of ${replicasMax} replicas`)
  if (before.bytes[0] <= before.bytes[1]) {
    const isCopy = after.retiredCopies > before.retiredCopies || line.startsWith('volume')
    // An earlier retired copy counts from when its node has measured it, which may be during any command.
    const isMeasured =
      before.retiredCopies > 0 &&
      (output.includes('is above its quota of volumes') || bytes - before.bytes[0] < RETIRED_BYTES_MAX)
    if (bytes > bytesMax && !isCopy && !isMeasured)
      throw fail(`has raised the size of the volumes to ${bytes} of ${bytesMax} bytes`)
  } else if (before.retiredCopies > 0 && after.retiredCopies > before.retiredCopies) {
    // A standby that ends becomes a retired copy, and takes no more space than before.
    if (!output.includes('Remove the standby')) throw fail('has made a further retired copy above the quota')
  } else if (line.startsWith('volume') && after.volumes > before.volumes) {
    throw fail('has made a new volume above the quota')
  }
}
