import { randomBytes } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { open, rename, rm } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { type Cli, type Command, Exit } from '../command.js'
import { readKey } from '../stdin.js'

/** Upper bound for the size of a backup's first two lines. */
const HEADER_BYTES_MAX = 20 * 1024

export function registerBackup(parent: Command, cli: Cli): void {
  parent
    .command('backup')
    .description("Save the swarm's state to a file, with all its secrets and keys")
    .argument('<file>', 'path of the file, replaced when it exists')
    .action(async (file: string) => {
      const response = await (await cli.api()).stream('GET', '/swarm/backup')
      // The backup is written to a temporary file, so that an existing file stays until the new one is on disk. The
      // random name cannot have been opened by another user before, even if the directory is shared.
      const tempFile = `${file}.${randomBytes(6).toString('hex')}.tmp`
      const f = await open(tempFile, 'wx', 0o600)
      let bytes = 0
      try {
        try {
          for await (const piece of response as AsyncIterable<Buffer>) {
            await f.writeFile(piece)
            bytes += piece.length
          }
          await f.sync()
        } finally {
          await f.close()
        }
        await rename(tempFile, file)
      } catch (e) {
        await rm(tempFile, { force: true })
        throw new Exit(1, `failed to write the backup to ${file}: ${(e as Error).message}`)
      }
      cli.out(
        `Swarm saved to ${file} (${bytes} bytes). The file contains the secrets and keys of the swarm: store it securely.\n`,
      )
    })

  parent
    .command('restore')
    .description('Start a one-manager swarm from a backup')
    .argument('<file>', 'path of a file of "shoal swarm backup"')
    .option('--advertise-addr <address>', 'advertised address or interface', '')
    .option('--data-path-addr <address>', 'address or interface of container traffic', '')
    .option('-f, --force', 'leave the current swarm first')
    .option('--listen-addr <address>', 'address to listen on', '0.0.0.0:2377')
    .action(async (file: string, f: Record<string, string> & { force?: boolean }) => {
      const api = await cli.api()
      const locked = await isLocked(file)
      if (locked && process.stdin.isTTY) cli.err('Enter unlock key: ')
      const key = locked ? await readKey() : ''
      const response = await api.stream('POST', '/swarm/restore', {
        query: {
          listenAddr: f.listenAddr,
          advertiseAddr: f.advertiseAddr,
          dataPathAddr: f.dataPathAddr,
          force: f.force === true,
        },
        stream: createReadStream(file),
        headers: { 'Content-Type': 'application/octet-stream', ...(key ? { 'X-Shoal-Unlock-Key': key } : {}) },
      })
      const id = JSON.parse(await text(response)) as string
      cli.out(
        `Swarm restored: current node (${id}) is now its only manager.\n\nNodes that know this address as a manager reconnect automatically; the others are shown as down\nand can leave and rejoin. See "shoal node ls". To remove all nodes that are down:\n\n    shoal node rm --force $(shoal node ls -q --filter status=down)\n`,
      )
    })
}

const text = async (from: Readable): Promise<string> => Buffer.concat(await from.toArray()).toString()

/** Whether the backup's key is locked, by its header. The daemon reports a file that is not a backup. */
async function isLocked(file: string): Promise<boolean> {
  let f: Awaited<ReturnType<typeof open>>
  try {
    f = await open(file, 'r')
  } catch (e) {
    throw new Exit(1, `failed to read the backup ${file}: ${(e as Error).message}`)
  }
  try {
    const { buffer, bytesRead } = await f.read(Buffer.alloc(HEADER_BYTES_MAX), 0, HEADER_BYTES_MAX, 0)
    const line = buffer.subarray(0, bytesRead).toString('latin1').split('\n')[1] ?? ''
    return (JSON.parse(line.slice(65)) as { wrap: unknown }).wrap !== null
  } catch {
    return false
  } finally {
    await f.close()
  }
}
