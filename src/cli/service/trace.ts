import type { DnsAnswerJson, NetworkTraceJson, ServiceTraceJson } from '../../common/api/service-trace.js'
import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit } from '../command.js'
import { DOCUMENT_FORMAT_HELP, printDocument } from '../format/document.js'
import { alignRows } from '../format/table.js'

export function registerTrace(parent: Command, cli: Cli): void {
  parent
    .command('trace')
    .description("Follow a service's name from a node to each task: DNS, virtual IP, VNI, node and a probe")
    .argument('<service>')
    .option('--format <format>', DOCUMENT_FORMAT_HELP)
    .option('--network <network>', 'only this network of the service')
    .option('--node <node>', 'node to send from (default: one with a container on the network)')
    .action(async (service: string, { format, ...query }: { format?: string; network?: string; node?: string }) => {
      for (const [flag, value] of Object.entries(query))
        if (value === '') throw new Exit(1, `--${flag} is empty: name a ${flag}`)
      const path = `/shoal/services/${encodeURIComponent(service)}/trace`
      const trace = await (await cli.api()).get<ServiceTraceJson>(path, query)
      printDocument(cli, trace, format, traceText)
      if (trace.Problems.length > 0) throw new Exit(1)
    })
}

const lines = (all: readonly string[]): string => all.map((line) => `${printable(line)}\n`).join('')

/** A paragraph for each network, then the problems. */
export function traceText({ Networks, Remarks, Problems }: ServiceTraceJson): string {
  const problems = Problems.map(
    ({ Network, Cause, Remedy }) => `  ${Network && `network ${Network}: `}${Cause}; ${Remedy}`,
  )
  return [
    ...Networks.map(networkText),
    lines(Remarks.map((remark) => `Note: ${remark}`)),
    problems.length > 0 ? lines(['Problems:', ...problems]) : '',
  ]
    .filter(Boolean)
    .join('\n')
}

function networkText({ Name, Ingress, Encrypted, VNIs, From, DNS, VirtualIP, Tasks }: NetworkTraceJson): string {
  const properties = [`VNI ${VNIs.join(', ') || '-'}`, ...(Encrypted ? ['encrypted'] : [])]
  const from = From?.Container ? `${From.Container} (${From.Address}) on ${From.Node}` : From?.Node
  const backends = VirtualIP?.Backends ? ` -> ${addressList(VirtualIP.Backends)} (probe ${VirtualIP.Probe})` : ''
  const steps = [
    ['Network:', `${Name} (${properties.join(', ')})`],
    ['From:', from ?? '-'],
    ...(Ingress ? [['DNS:', 'none: the routing mesh forwards published ports to the tasks']] : DNS.map(dnsRow)),
    ...(Ingress ? [] : [['Virtual IP:', VirtualIP ? `${VirtualIP.Address}${backends}` : 'none (dnsrr)']]),
  ]
  const rows = Tasks.map((t) => [t.Name, t.State, t.Address, String(t.VNI ?? ''), t.Node, t.VTEP, t.Probe])
  const heading = ['TASK', 'STATE', 'ADDRESS', 'VNI', 'NODE', 'VTEP', 'PROBE']
  const table = alignRows([heading, ...rows.map((row) => row.map((cell) => cell || '-'))])
  return alignRows(steps) + (rows.length > 0 ? table : '')
}

const dnsRow = ({ Name, Addresses, Truncated }: DnsAnswerJson): string[] => [
  'DNS:',
  `${Name} -> ${Addresses ? addressList(Addresses) : 'no answer'}${Truncated ? ' (truncated)' : ''}`,
]

const addressList = (addresses: readonly string[]): string =>
  addresses.toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true })).join(', ') || 'no address'
