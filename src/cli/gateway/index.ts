import { readFileText } from '../../common/file-text.js'
import { listOf } from '../../common/list-of.js'
import { COMPRESSION_VERSION_MIN, canCompress } from '../../common/rules/route-options.js'
import { type Cli, type Command, collect, duration, Exit, inspectAll, type ListFlags, printList } from '../command.js'
import { readPassword } from '../stdin.js'
import { registerGatewayLogs } from './logs.js'
import { registerMaintenance } from './maintenance.js'
import { type GatewayJson, getGateway } from './summary.js'

interface EnableFlags {
  readonly email?: string
  readonly acme?: string
  readonly acmeCa?: string
  readonly acmeProfile?: string
  readonly acmeEabKid?: string
  readonly acmeEabHmacKey?: string
  readonly dnsProvider?: string
  readonly dnsCredentials?: string
  readonly dnsDomain?: string[]
  readonly dnsPropagationWait?: number
  readonly constraint?: string[]
  readonly trustedProxy?: string[]
  readonly internalSuffix?: string[]
  readonly resolver?: string[]
  readonly accessLog?: boolean
  readonly subnet?: string
}

const COLUMNS = { Hostname: 'NODE', Addr: 'ADDRESS', State: 'STATE', HAProxy: 'HAPROXY', Error: 'ERROR' }
/** Shown only if the cluster has an address job. */
const ADDRESS_COLUMNS = { PublicAddresses: 'PUBLIC ADDRESSES', AddressState: 'ADDRESS STATE' }

export function registerGateway(parent: Command, cli: Cli): void {
  parent
    .command('enable')
    .description('Serve domains on ports 80 and 443, or change the settings; those not given are kept')
    .option('--email <address>', "order certificates by ACME with this contact, and accept the CA's terms of service")
    .option('--acme <url>', "ACME directory (default: Let's Encrypt)")
    .option('--acme-ca <file>', "root certificate of the ACME directory's own HTTPS server")
    .option('--acme-profile <name>', 'certificate profile of the CA')
    .option('--acme-eab-kid <id>', 'key ID for external account binding, if the CA requires it')
    .option('--acme-eab-hmac-key <key>', 'HMAC key for external account binding, or "-" to read it from stdin')
    .option('--dns-provider <name>', 'DNS provider of lego, for DNS-01 challenges ("" turns them off)')
    .option('--dns-credentials <secret>', "secret with the DNS provider's variables, as NAME=VALUE lines")
    .option(
      '--dns-domain <domain>',
      'domain whose names use DNS-01; those of a wildcard share its certificate (repeatable)',
      collect,
    )
    .option(
      '--dns-propagation-wait <duration>',
      "wait this long for a TXT record instead of asking the zone's name servers",
      duration,
    )
    .option('--constraint <constraint>', 'nodes that are gateways (default: the managers; repeatable)', collect)
    .option('--trusted-proxy <cidr>', 'proxies whose X-Forwarded-* headers are kept (repeatable)', collect)
    .option('--internal-suffix <suffix>', 'further domain suffix for the internal CA (repeatable)', collect)
    .option('--resolver <address>', 'DNS server for checking domains (repeatable)', collect)
    .option('--access-log', 'log each request (default true)')
    .option('--subnet <cidr>', 'subnet of the network between gateways and tasks')
    .action(async (f: EnableFlags) => {
      const body = await enableBody(f)
      if (process.stderr.isTTY && (f.dnsProvider || f.dnsCredentials || f.dnsDomain))
        cli.err('Testing the DNS provider with a TXT record. This can take some minutes.\n')
      const gateway = await (await cli.api()).post<GatewayJson>('/shoal/gateway/enable', { body })
      printGateways(cli, gateway, {})
      if (!gateway.Spec.ACMEDirectory)
        cli.err('Without --email, only internal domains and those with a secret get a certificate.\n')
      const old = gateway.Nodes.filter(({ HAProxy }) => HAProxy && !canCompress(HAProxy)).map((n) => n.Hostname)
      if (old.length > 0)
        cli.err(
          `Responses are not compressed on ${listOf(old.sort())}: that needs HAProxy ${COMPRESSION_VERSION_MIN} or newer.\n`,
        )
      const failed = gateway.Nodes.filter((n) => n.State !== 'serving').length
      if (failed > 0)
        throw new Exit(1, `the gateway is enabled, but ${failed} of ${gateway.Nodes.length} nodes do not serve yet`)
    })

  parent
    .command('disable')
    .description('Stop serving domains; settings and certificates are kept')
    .action(async () => void (await (await cli.api()).post('/shoal/gateway/disable')))

  parent
    .command('ls')
    .alias('list')
    .description('List the gateway nodes')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('-q, --quiet', 'only display node IDs')
    .action(async (f: ListFlags) => {
      const gateway = await getGateway(await cli.api())
      printGateways(cli, gateway, f)
      if (!gateway.Enabled) cli.err('The gateway is not enabled: shoal gateway enable --email ADDRESS\n')
    })

  parent
    .command('inspect')
    .description("Display the gateway's settings and state")
    .option('-f, --format <format>', 'format output using a custom template')
    .action(async (f: { format?: string }) => {
      const gateway = await getGateway(await cli.api())
      await inspectAll(cli, ['gateway'], async () => gateway, f.format)
    })
  registerGatewayLogs(parent, cli)
  registerMaintenance(parent, cli)
}

/** An empty value, as in `--trusted-proxy ""`, clears a list. */
const enableBody = async (f: EnableFlags): Promise<object> => ({
  Email: f.email,
  ACMEDirectory: f.acme,
  ACMERootCA: f.acmeCa && readRoot(f.acmeCa),
  ACMEProfile: f.acmeProfile,
  ACMEEABKeyID: f.acmeEabKid,
  ACMEEABHMACKey: f.acmeEabHmacKey === '-' ? (await readPassword()).trim() : f.acmeEabHmacKey,
  DNSProvider: f.dnsProvider,
  DNSCredentials: f.dnsCredentials,
  DNSDomains: f.dnsDomain?.filter(Boolean),
  DNSPropagationWait: f.dnsPropagationWait,
  Constraints: f.constraint?.filter(Boolean),
  TrustedProxies: f.trustedProxy?.filter(Boolean),
  InternalSuffixes: f.internalSuffix?.filter(Boolean),
  Resolvers: f.resolver?.filter(Boolean),
  AccessLog: f.accessLog,
  Subnet: f.subnet,
})

function readRoot(path: string): string {
  let text: string
  try {
    text = readFileText(path)
  } catch (caught) {
    throw new Exit(1, `cannot read --acme-ca: ${(caught as Error).message}`)
  }
  if (text === '') throw new Exit(1, `cannot use --acme-ca: ${path} is empty`)
  return text
}

function printGateways(cli: Cli, { Nodes, WaitsFor = [] }: GatewayJson, flags: ListFlags): void {
  for (const { Service, Port } of WaitsFor)
    cli.err(
      `The gateway starts when ${Service} hands over port ${Port}. In its project's directory, run \`shoal protect --domain SERVICE=NAME\` and \`shoal deploy\`.\n`,
    )
  const rows = Nodes.toSorted((a, b) => a.Hostname.localeCompare(b.Hostname)).map((node) => ({
    ...node,
    ...(node.PublicAddresses && { PublicAddresses: node.PublicAddresses.join(',') }),
  }))
  const columns = Nodes.some((node) => node.AddressState) ? { ...COLUMNS, ...ADDRESS_COLUMNS } : COLUMNS
  printList(cli, rows, { columns: { ...columns, NodeID: 'ID' }, shown: Object.keys(columns), id: 'NodeID' }, flags)
}
