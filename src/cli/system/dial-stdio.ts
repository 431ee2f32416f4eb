import { type Cli, type Command, Exit } from '../command.js'
import { dialerFor } from '../dial.js'
import { type HostFlags, resolveTarget } from '../host.js'
import { bindUser } from './bind-user.js'

/**
 * `system dial-stdio` connects standard input and output with the engine's socket. Clients with ssh:// addresses run it
 * on the remote host.
 */
export function registerDialStdio(parent: Command, _cli: Cli): void {
  parent
    .command('dial-stdio', { hidden: true })
    .description('Proxy the stdio stream to the daemon connection. Should not be invoked manually.')
    .option('--as <user>', 'give the connection only the rights of this user')
    .action(async (f: { as?: string }) => {
      const t = resolveTarget((parent.parent?.opts() ?? {}) as HostFlags)
      const socket = dialerFor(t)?.dial()
      if (!socket) throw new Exit(1, `unable to dial "${t.host}": use unix://PATH or tcp://ADDRESS:PORT`)
      if (f.as !== undefined) await bindUser(socket, f.as)
      process.stdin.pipe(socket)
      socket.pipe(process.stdout, { end: false })
      await new Promise<void>((resolve, reject) => {
        socket.once('end', resolve)
        socket.once('error', (e) => reject(new Exit(1, `failed to dial ${t.host}: ${e.message}`)))
      })
    })
}
