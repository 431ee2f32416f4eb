import { once } from 'node:events'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { joinStreams } from '../../common/join-streams.js'
import { type Cli, type Command, Exit } from '../command.js'
import { parseSlot } from './access.js'

const PORT_MAX = 65_535

/** A port of this machine, and the port of the tasks that it is forwarded to. `local` 0 takes a free one. */
interface PortPair {
  readonly local: number
  readonly port: number
}

/** `service forward` makes TCP ports of a service's tasks reachable on this machine's loopback address. */
export function registerForward(parent: Command, cli: Cli): void {
  parent
    .command('forward')
    .description('Forward local ports to a service, each given as LOCAL:PORT or PORT')
    .option('--slot <number>', 'connect only to this replica')
    .argument('<service>')
    .argument('<ports...>')
    .action(async (service: string, ports: string[], flags: { slot?: string }) => {
      const pairs = ports.map(parsePortPair)
      const slot = parseSlot(flags.slot)
      const api = await cli.api()
      const path = `/shoal/services/${encodeURIComponent(service)}/forward`
      await api.post(path, { query: { port: pairs[0]!.port, slot, dryRun: true } }).catch((error: unknown) => {
        throw new Exit(1, (error as Error).message)
      })
      const relay = async (client: Socket, port: number): Promise<void> => {
        client.on('error', () => client.destroy())
        try {
          joinStreams(client, await api.hijack(path, { query: { port, slot }, stdin: true }))
        } catch (error) {
          cli.err(`${(error as Error).message}\n`)
          client.destroy()
        }
      }
      const options = { allowHalfOpen: true, noDelay: true }
      const listeners = pairs.map((pair) => ({
        ...pair,
        server: createServer(options, (client) => void relay(client, pair.port)),
      }))
      try {
        for (const { server, local } of listeners) await listen(server, local)
        for (const { server, port } of listeners)
          cli.out(`Forwarding from 127.0.0.1:${(server.address() as AddressInfo).port} to ${service}:${port}\n`)
        await Promise.all(listeners.map(({ server }) => once(server, 'close')))
      } finally {
        for (const { server } of listeners) server.close()
      }
    })
}

/** Parses "LOCAL:PORT", "PORT" for the same number on both sides, or ":PORT" for a free local port. */
export function parsePortPair(text: string): PortPair {
  const [, local, port] = /^(?:(\d*):)?(\d+)(?:\/tcp)?$/i.exec(text) ?? []
  const pair = { local: Number(local ?? port), port: Number(port) }
  if (pair.port >= 1 && pair.port <= PORT_MAX && pair.local <= PORT_MAX) return pair
  throw new Exit(
    1,
    `invalid port ${JSON.stringify(text)}: give LOCAL:PORT with TCP ports from 1 to ${PORT_MAX}, such as 15432:5432`,
  )
}

async function listen(server: Server, port: number): Promise<void> {
  await once(server.listen(port, '127.0.0.1'), 'listening').catch(({ code, message }: NodeJS.ErrnoException) => {
    const cause = code === 'EADDRINUSE' ? 'it is in use' : message
    throw new Exit(1, `cannot listen on 127.0.0.1:${port}: ${cause}. Choose another local port, or 0 for a free one`)
  })
}
