import type { NetNative } from '../native.js'
import { commandLines, tableBatch } from './table-batch.js'
import type { SetSpecs } from './table-model.js'

/** The most namespaces that one thread of the addon changes. */
const NAMESPACES_PER_CALL = 25

interface BatchTarget {
  readonly netns: string
  readonly resolve: () => void
  readonly reject: (e: unknown) => void
}

type Native = Pick<NetNative, 'netNft'> & Partial<Pick<NetNative, 'netBatch'>>

/** The changes of this event loop iteration, by their commands. Namespaces with the same commands share one batch. */
const waiting = new Map<string, { readonly batch: Buffer | null; readonly listeners: BatchTarget[] }>()

/**
 * Changes a table of a namespace in one transaction. If many namespaces get the same commands in one event loop
 * iteration, the netlink messages are built once. `sets` has the definitions of the table's sets.
 */
export async function sendCommands(
  native: Native,
  netns: string | null,
  commands: string,
  sets: SetSpecs = {},
): Promise<void> {
  if (!native.netBatch || netns === null) return void (await native.netNft(netns, commands, sets))
  let group = waiting.get(commands)
  if (!group) {
    group = { batch: tableBatch(commands, sets), listeners: [] }
    waiting.set(commands, group)
    setImmediate(() => waiting.delete(commands))
  }
  const { batch, listeners } = group
  if (!batch) return void (await native.netNft(netns, commands, sets))
  await new Promise<void>((resolve, reject) => {
    listeners.push({ netns, resolve, reject })
    if (listeners.length === 1) setImmediate(() => send(native, listeners.splice(0), { batch, commands }))
  })
}

function send(
  native: Native,
  listeners: readonly BatchTarget[],
  { batch, commands }: { batch: Buffer; commands: string },
): void {
  for (let i = 0; i < listeners.length; i += NAMESPACES_PER_CALL) {
    const share = listeners.slice(i, i + NAMESPACES_PER_CALL)
    native.netBatch!(
      share.map((l) => l.netns),
      batch,
    ).then(
      (codes) => {
        for (const [k, { netns, resolve, reject }] of share.entries()) {
          const code = codes[k]!
          if (code === '') resolve()
          else
            reject(
              Object.assign(new Error(batchFailure(commands, code)), {
                code,
                syscall: 'nft',
                path: netns,
              }),
            )
        }
      },
      (e: unknown) => {
        for (const l of share) l.reject(e)
      },
    )
  }
}

/** The message for a refused transaction. The kernel answers ENOENT also for an expression that it lacks. */
function batchFailure(commands: string, code: string): string {
  const tables = new Set(commandLines(commands).map((line) => line.split(' ', 4).slice(2).join(' ')))
  const remedy = ['ENOENT', 'EOPNOTSUPP', 'ENOTSUP'].includes(code)
    ? '; `shoal system check` names features that the kernel lacks'
    : ''
  return `failed to apply nftables batch to table ${[...tables].join(', ')}: ${code}${remedy}`
}
