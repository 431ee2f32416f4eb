import { BASELINE_API_VERSION } from '../../common/api/api-version.js'
import { atLeast } from '../../common/version-order.js'
import type { Cli, Command } from '../command.js'
import { compile } from '../format/template.js'
import { contextName } from '../host.js'
import { CLIENT_VERSION } from '../version.js'

interface ServerVersion {
  Platform?: { Name: string }
  Components?: { Name: string; Version: string; Details?: Record<string, string> }[]
  [field: string]: unknown
}

/** The engine's details, in docker's order and with its names. */
const DETAILS: readonly (readonly [string, string])[] = [
  ['GoVersion', 'Runtime version'],
  ['GitCommit', 'Git commit'],
  ['BuildTime', 'Built'],
  ['Experimental', 'Experimental'],
]

const row = (name: string, value: string, indent: string): string => `${indent}${`${name}:`.padEnd(18)}${value}\n`

export function registerVersion(parent: Command, cli: Cli): void {
  parent
    .command('version')
    .description('Show the version information')
    .option('-f, --format <format>', 'format output using a custom template')
    .action(async (f: { format?: string }) => {
      const Client = {
        Platform: { Name: '' },
        Version: CLIENT_VERSION,
        ApiVersion: BASELINE_API_VERSION,
        DefaultAPIVersion: BASELINE_API_VERSION,
        GoVersion: `node${process.version}`,
        Os: process.platform,
        Arch: process.arch === 'x64' ? 'amd64' : process.arch,
        Context: contextName(parent.opts()),
      }
      let Server: ServerVersion | null = null
      let failure: Error | null = null
      try {
        const api = await cli.api()
        Server = await api.get<ServerVersion>('/version').finally(() => {
          Client.ApiVersion = api.negotiation.version
        })
      } catch (e) {
        failure = e as Error
      }
      if (f.format)
        cli.out(
          `${f.format === 'json' ? JSON.stringify({ Client, Server }) : compile(f.format, { strict: true })({ Client, Server })}\n`,
        )
      else {
        const downgrade = atLeast(Client.ApiVersion, BASELINE_API_VERSION)
          ? ''
          : ` (downgraded from ${BASELINE_API_VERSION})`
        cli.out(
          `Client:\n${row('Version', Client.Version, ' ')}${row('API version', Client.ApiVersion + downgrade, ' ')}${row('Node version', process.version, ' ')}${row('OS/Arch', `${Client.Os}/${Client.Arch}`, ' ')}${row('Context', Client.Context, ' ')}`,
        )
        if (Server) cli.out(`\n${serverText(Server)}`)
      }
      if (failure) throw failure
    })
}

function serverText(s: ServerVersion): string {
  const text = (v: unknown): string => (v === undefined || v === null ? '' : String(v))
  let out = `Server: ${s.Platform?.Name || (s.Components?.some((c) => c.Name === 'containerd') ? 'Docker Engine' : 'Shoal')}\n Engine:\n`
  out += row('Version', text(s.Version), '  ')
  out += row('API version', `${text(s.ApiVersion)} (minimum version ${text(s.MinAPIVersion)})`, '  ')
  for (const [field, name] of DETAILS) out += row(name, text(s[field]), '  ')
  out += row('OS/Arch', `${text(s.Os)}/${text(s.Arch)}`, '  ')
  for (const c of (s.Components ?? []).filter((x) => x.Name !== 'Engine'))
    out += ` ${c.Name}:\n${row('Version', c.Version, '  ')}${row('GitCommit', c.Details?.GitCommit ?? '', '  ')}`
  return out
}
