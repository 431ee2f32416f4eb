import { type Cli, type Command, Exit, forEach, type ListFlags, printList } from '../command.js'
import { getGateway } from '../gateway/summary.js'
import { type DomainJson, domainRow, type ExplanationJson, explanationText, hasProblem } from './format.js'

const COLUMNS = {
  Name: 'NAME',
  Service: 'SERVICE',
  TLS: 'TLS',
  Issuer: 'ISSUER',
  Expires: 'EXPIRES',
  Renewal: 'RENEWAL',
  Gateways: 'GATEWAYS',
  Status: 'STATUS',
}

const pathOf = (name: string): string => `/shoal/domains/${encodeURIComponent(name)}`

export function registerDomain(parent: Command, cli: Cli): void {
  parent
    .command('ls')
    .alias('list')
    .description('List the domains of services, and their certificates')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('-q, --quiet', 'only display names')
    .action(async (f: ListFlags) => {
      const domains = await (await cli.api()).get<DomainJson[]>('/shoal/domains')
      const rows = domains.sort((a, b) => (a.Name < b.Name ? -1 : 1)).map((d) => domainRow(d, Date.now()))
      const columns = { ...COLUMNS, Serial: 'SERIAL', Error: 'ERROR' }
      const narrowing = { optional: ['Issuer', 'TLS', 'Renewal'], shortenable: ['Service'] }
      printList(cli, rows, { columns, shown: Object.keys(COLUMNS), id: 'Name', narrowing }, f)
    })

  parent
    .command('explain')
    .description("Check a domain's routes, DNS, port 80 and certificate")
    .argument('<domain>')
    .action(async (name: string) => {
      const domain = await (await cli.api()).get<ExplanationJson>(`${pathOf(name)}/explain`)
      cli.out(explanationText(domain, Date.now()))
      if (hasProblem(domain, Date.now())) throw new Exit(1)
    })

  parent
    .command('renew')
    .description('Order new certificates now, or retry failed orders')
    .argument('<domain...>')
    .action(async (names: string[]) => {
      const api = await cli.api()
      await forEach(cli, names, (name) => api.post(`${pathOf(name)}/renew`))
      cli.err('The leader orders in the background: shoal domain ls shows the result\n')
    })

  parent
    .command('ca')
    .description('Print the root certificate of the internal CA')
    .action(async () => {
      const { InternalCA } = await getGateway(await cli.api())
      if (!InternalCA) throw new Exit(1, 'the internal CA is created with the gateway: shoal gateway enable')
      cli.out(InternalCA)
    })
}
