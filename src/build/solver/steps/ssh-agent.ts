import { mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import type { StepRun } from '../deps.js'

/** Creates a socket that forwards connections to the client's SSH agent. It is in a directory of its own in memory. */
export async function openAgent(
  { client, parts }: StepRun,
  id: string,
): Promise<{ readonly path: string; close(): Promise<void> }> {
  const directory = await mkdtemp(join(parts.secretsDir, 'a-'))
  const path = join(directory, 'agent')
  const server = createServer((socket) => {
    const { input, output } = client.agent(id)
    const end = (): void => {
      socket.destroy()
      input.destroy()
      output.destroy()
    }
    for (const stream of [socket, input, output]) stream.on('error', end)
    output.on('close', () => socket.end())
    socket.on('close', end)
    socket.pipe(input)
    output.pipe(socket)
  })
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject).listen(path, resolve)
  })
  return {
    path,
    close: async () => {
      await new Promise<void>((resolve) => {
        server.close(() => resolve())
      })
      await rm(directory, { recursive: true, force: true })
    },
  }
}
