import { once } from 'node:events'
import { existsSync, realpathSync } from 'node:fs'
import { InvalidArgumentError } from 'commander'
import type { Dashboard, DashboardOptions } from '../../dashboard/server/index.js'
import { Api } from '../api.js'
import type { Cli, Command } from '../command.js'
import { socketOf } from '../dial.js'
import { IS_CLI_ONLY } from '../version.js'

export function registerDashboard(parent: Command, cli: Cli): void {
  parent
    .command('dashboard')
    .description('Serve a web dashboard of the swarm on this machine')
    .option('--port <port>', 'port on 127.0.0.1 (default: a free port)', port)
    .option('--read-only', 'allow no actions and no terminal')
    .action(async (f: { port?: number; readOnly?: boolean }) => {
      const dashboard = await serveDashboard(await cli.api(), { port: f.port ?? 0, isReadOnly: f.readOnly ?? false })
      const stopped = Promise.race(['SIGINT', 'SIGTERM', 'SIGHUP'].map((signal) => once(process, signal)))
      cli.out(`${dashboard.url}\n`)
      const { userName } = dashboard
      const rights = userName ? `use the swarm as user ${userName}` : 'control the swarm'
      cli.err(
        `Open this link in a browser. Anyone who has it can ${f.readOnly ? 'see the swarm' : rights}. Press Ctrl-C to stop.\n`,
      )
      await stopped
      await dashboard.close()
    })
}

function port(text: string): number {
  if (!/^\d{1,5}$/.test(text) || Number(text) > 65535) throw new InvalidArgumentError('use a number up to 65535')
  return Number(text)
}

/** Starts the server for an engine. The server and the lab are separate files, so that other commands start fast. */
export async function serveDashboard(api: Api, options: Omit<DashboardOptions, 'engineName'>): Promise<Dashboard> {
  const { startDashboard } = await import('../../dashboard/server/index.js')
  const socket = socketOf(api.target)
  const isInLab =
    !IS_CLI_ONLY && socket !== null && existsSync(socket) && realpathSync(socket).startsWith('/var/lib/shoal-lab/')
  const control = isInLab ? (await import('../../lab/index.js')).LabControl.forSocket(socket) : null
  if (!control) return startDashboard({ ...options, engineName: api.host }, { engine: api })
  const connect = (host: string): Api => new Api({ host, tls: null }, api.headers)
  return startDashboard(
    { ...options, engineName: `lab ${control.view().name}` },
    { engine: connect(control.address), lab: { control, connect } },
  )
}
