import { type Cli, type Command, collect, Exit, printList, unsigned } from '../command.js'
import { compile } from '../format/template.js'

interface AccessJson {
  readonly Enabled: boolean
  readonly Port: number
  readonly Names: readonly string[]
  readonly Users: number
  readonly Managers: readonly { readonly Hostname: string; readonly State: string; readonly Error: string }[]
}

const COLUMNS = { Hostname: 'MANAGER', State: 'STATE', Error: 'ERROR' }

/** `access` turns the users of a cluster on and off. */
export function registerAccess(parent: Command, cli: Cli): void {
  parent
    .command('enable')
    .description('Accept users on all managers, by TLS and SSH, or change the settings')
    .option('--name <host>', 'DNS name or IP address that clients connect to; context files get the first', collect)
    .option('--port <port>', 'TCP port on every manager (default 2376)', unsigned)
    .option('--ssh-only', 'open no port')
    .action(async (f: { name?: string[]; port?: number; sshOnly?: boolean }) => {
      const body = { Names: f.name, Port: f.port, SSHOnly: f.sshOnly }
      const access = await (await cli.api()).post<AccessJson>('/shoal/access/enable', { body })
      printStatus(cli, access)
      const missing = access.Managers.filter(({ State }) => State === 'failed' || State === 'starting')
      if (missing.length === 0) return
      const names = missing.map((manager) => manager.Hostname).join(', ')
      const remedy = missing.some(({ State }) => State === 'failed')
        ? 'free the port, or choose another with --port'
        : 'see shoal access status'
      throw new Exit(1, `access is enabled, but there is no listener on ${names}: ${remedy}`)
    })
  parent
    .command('disable')
    .description('Refuse all users and close the port. Users and their files stay valid for a later enable')
    .action(async () => {
      await (await cli.api()).post('/shoal/access/disable')
      cli.out('User access is disabled\n')
    })
  parent
    .command('status')
    .description('Show whether users are accepted, and on which managers')
    .option('-f, --format <format>', "format output: 'json' or a Go template")
    .action(async (f: { format?: string }) => {
      const access = await (await cli.api()).get<AccessJson>('/shoal/access')
      if (!f.format) printStatus(cli, access)
      else cli.out(`${compile(f.format === 'json' ? '{{json .}}' : f.format)(access)}\n`)
    })
}

function printStatus(cli: Cli, { Enabled, Port, Names, Managers }: AccessJson): void {
  if (!Enabled) cli.out('User access is disabled\n')
  else if (Port === 0) cli.out('User access is enabled, by SSH only\n')
  else {
    cli.out(`User access is enabled, on port ${Port} of ${Names.join(', ')}\n`)
    const rows = Managers.map(({ Hostname, State, Error: error }) => ({ Hostname, State, Error: error }))
    printList(cli, rows, { columns: COLUMNS, shown: Object.keys(COLUMNS), id: 'Hostname' }, { format: '' })
  }
}
