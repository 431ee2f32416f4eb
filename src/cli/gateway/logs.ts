import { GATEWAY_LOG_SEARCH_PATH } from '../../common/api/log-search.js'
import { logLines } from '../../common/log-lines.js'
import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit } from '../command.js'
import { isSearch, prefixAligner, printSearch, type SearchFlags, withSearchFlags } from '../container/log-search.js'
import { timestamp } from '../container/session.js'
import { getGateway, stackResourcePath } from './summary.js'

/** `gateway logs` prints the access logs of the gateways, and HAProxy's messages on standard error. */
export function registerGatewayLogs(parent: Command, cli: Cli): void {
  withSearchFlags(parent.command('logs'))
    .description('Fetch the access logs of all gateways, or of the given nodes')
    .argument('[node...]')
    .option('-f, --follow', 'follow log output')
    .option('--since <time>', 'show logs since a timestamp or relative time (e.g. "42m")')
    .option('--stack <stack>', "show only the requests for this stack's routes; implies --kept")
    .option('-n, --tail <lines>', "number of lines to show from the end of each gateway's log", 'all')
    .option('-t, --timestamps', 'show timestamps')
    .action(async (named: string[], f: SearchFlags & { stack?: string }) => {
      if (isSearch(f) || f.stack !== undefined) {
        const align = prefixAligner()
        return printSearch(cli, f, {
          path: f.stack === undefined ? GATEWAY_LOG_SEARCH_PATH : stackResourcePath(f.stack, 'access-log'),
          query: { node: named },
          format: ({ Hostname, Text }) => `${align(Hostname)} | ${printable(Text)}\n`,
        })
      }
      const api = await cli.api()
      const { Enabled, Nodes } = await getGateway(api)
      if (!Enabled) throw new Exit(1, 'the gateway is not enabled: shoal gateway enable --email ADDRESS')
      const all = Nodes.map((n) => ({ id: n.NodeID, name: n.Hostname })).sort((a, b) => a.name.localeCompare(b.name))
      const nodes = named.length > 0 ? named.map((name) => ({ id: name, name })) : all
      const width = Math.max(...nodes.map((n) => n.name.length))
      const query = { ...f, since: timestamp(f.since), stdout: true, stderr: true }
      let hasFailed = false
      const print = async ({ id, name }: (typeof nodes)[number]): Promise<void> => {
        try {
          const stream = await api.stream('GET', `/shoal/gateway/nodes/${encodeURIComponent(id)}/logs`, { query })
          for await (const { isStderr, line } of logLines(stream, false))
            cli[isStderr ? 'err' : 'out'](`${name.padEnd(width)} | ${printable(line)}\n`)
        } catch (caught) {
          hasFailed = true
          cli.err(`logs of gateway ${name} are not available: ${(caught as Error).message}\n`)
        }
      }
      if (f.follow) await Promise.all(nodes.map(print))
      else for (const node of nodes) await print(node)
      if (hasFailed) throw new Exit(1)
    })
}
