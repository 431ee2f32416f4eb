import { joinHostPort } from '../../common/host-port.js'
import { findImage } from '../../compose/executor/engine.js'
import { type Container, containerName, LABEL } from '../../compose/index.js'
import { type Cli, type Command, collect, Exit, filters, labels, printList, whole } from '../command.js'
import { portsText } from '../container/ls.js'
import { align, type Row } from '../format/table.js'
import { ago, goTime, humanSize } from '../format/units.js'
import type { Context } from './context.js'
import { deployedProjects } from './deployed.js'
import { ended, publishers, short, wideTable } from './rows.js'

/** A container of `GET /containers/json`. */
export interface Summary extends Container {
  readonly NetworkSettings?: { readonly Networks?: Readonly<Record<string, object>> | null }
  readonly Image: string
  readonly ImageID: string
  readonly Command: string
  readonly Created: number
  readonly Status: string
  readonly Ports: Parameters<typeof portsText>[0]
}

interface PsFlags {
  readonly all?: boolean
  readonly filter?: string[]
  readonly status?: string[]
  readonly format: string
  readonly trunc: boolean
  readonly orphans: boolean
  readonly quiet?: boolean
  readonly services?: boolean
}

const PS = {
  ID: 'CONTAINER ID',
  Name: 'NAME',
  Image: 'IMAGE',
  Command: 'COMMAND',
  Service: 'SERVICE',
  Project: 'PROJECT',
  CreatedAt: 'CREATED AT',
  RunningFor: 'CREATED',
  State: 'STATE',
  Status: 'STATUS',
  Ports: 'PORTS',
  Labels: 'LABELS',
}

/** Registers `ps`, `ls`, `images`, `port` and `top`. */
export function registerLists(parent: Command, context: Context): void {
  const { cli } = context
  parent
    .command('ps')
    .description('List containers')
    .argument('[service...]')
    .option('-a, --all', 'show all stopped containers (including those created by the run command)')
    .option('--filter <filter>', 'filter services by a property (supported filters: status)', collect)
    .option('--status <status>', 'filter services by status', collect)
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", 'table')
    .option('--no-trunc', "don't truncate output")
    .option('--orphans', 'include orphaned services (not declared by project)', true)
    .option('--no-orphans', 'without orphaned services (not declared by project)')
    .option('-q, --quiet', 'only display IDs')
    .option('--services', 'display services')
    .action((services: string[], f: PsFlags) => ps(context, services, f))
  registerProjects(parent, cli)
  registerImages(parent, context)
  parent
    .command('port')
    .description('Print the public port for a port binding')
    .argument('<service>')
    .argument('<private_port>')
    .option('--protocol <protocol>', 'tcp or udp', 'tcp')
    .option('--index <number>', 'index of the container if service has multiple replicas', whole)
    .action(async (service: string, port: string, f: { protocol: string; index?: number }) => {
      const c = (await context.serviceContainer(service, f.index)) as Summary
      const found = c.Ports.find((p) => p.PrivatePort === Number(port) && p.Type === f.protocol && p.PublicPort)
      const known = c.Ports.filter((p) => p.PublicPort).map((p) => `${p.PublicPort}/${p.Type}`)
      if (!found)
        throw new Exit(1, `no port ${port}/${f.protocol} for container ${containerName(c)}: ${known.join(', ')}`)
      cli.out(`${joinHostPort({ host: found.IP ?? '', port: Number(found.PublicPort) })}\n`)
    })
  parent
    .command('top')
    .description('Display the running processes')
    .argument('[services...]')
    .action(async (services: string[]) => {
      const api = await context.api()
      await context.usesStack({ isListing: true })
      const { containers } = await context.selectContainers(services, { all: false, oneOff: true, orphans: true })
      const all = await Promise.all(
        containers.map(async (c) => ({
          name: containerName(c),
          top: await api.get<{ Titles: string[]; Processes: string[][] }>(`/containers/${c.Id}/top`),
        })),
      )
      for (const { name, top } of all)
        cli.out(`${name}\n${align([top.Titles.join('\t'), ...top.Processes.map(ended)], { least: 5, apart: 3 })}\n`)
    })
}

async function ps(context: Context, services: readonly string[], f: PsFlags): Promise<void> {
  const states = [...(f.status ?? []), ...(filters(f.filter)?.status ?? [])]
  await context.usesStack({ isListing: true })
  const { containers } = await context.selectContainers(services, {
    all: f.all || states.length > 0,
    oneOff: f.all ?? false,
    orphans: f.orphans,
  })
  const found = (containers as Summary[]).filter((c) => states.length === 0 || states.includes(c.State))
  if (f.services)
    return context.cli.out([...new Set(found.map((c) => c.Labels[LABEL.service]!))].map((s) => `${s}\n`).join(''))
  if (f.quiet) return context.cli.out(found.map((c) => c.Id && `${c.Id}\n`).join(''))
  const cut = (text: string): string => (f.trunc && text.length > 20 ? `${text.slice(0, 19)}…` : text)
  const rows = found.map(
    (c): Row => ({
      ID: f.trunc ? c.Id.slice(0, 12) : c.Id,
      Name: containerName(c),
      Image: c.Image,
      Command: JSON.stringify(cut(c.Command)),
      Service: c.Labels[LABEL.service],
      Project: c.Labels[LABEL.project],
      CreatedAt: goTime(c.Created * 1000),
      RunningFor: ago(Date.now() - c.Created * 1000),
      State: c.State,
      Status: c.Status,
      Health: /\((healthy|unhealthy|health: starting)\)/.exec(c.Status)?.[1]?.replace('health: ', '') ?? '',
      ExitCode: Number(/^Exited \((\d+)\)/.exec(c.Status)?.[1] ?? 0),
      Ports: portsText(c.Ports),
      Publishers: publishers(c.Ports),
      Names: c.Names.map((n) => n.slice(1)).join(','),
      Networks: Object.keys(c.NetworkSettings?.Networks ?? {}).join(','),
      Mounts: (c.Mounts ?? []).map((m) => (f.trunc ? short(m.Name || m.Source) : m.Name || m.Source)).join(','),
      LocalVolumes: String((c.Mounts ?? []).filter((m) => m.Type === 'volume').length),
      Size: '0B',
      ...labels(c.Labels),
    }),
  )
  printList(
    context.cli,
    rows,
    { columns: PS, shown: ['Name', 'Image', 'Command', 'Service', 'RunningFor', 'Status', 'Ports'], id: 'ID' },
    f,
  )
}

function registerProjects(parent: Command, cli: Cli): void {
  parent
    .command('ls')
    .description('List running compose projects')
    .option('-a, --all', 'show all stopped Compose projects')
    .option('--filter <filter>', 'filter output based on conditions provided', collect)
    .option('--format <format>', 'format the output. Values: [table | json]', 'table')
    .option('-q, --quiet', 'only display project names')
    .action(async (f: { all?: boolean; filter?: string[]; format: string; quiet?: boolean }) => {
      const api = await cli.api()
      const [all, deployed] = await Promise.all([
        api.get<Container[]>('/containers/json', {
          all: f.all ?? false,
          filters: { label: [LABEL.project, LABEL.hash] },
        }),
        deployedProjects(api),
      ])
      const projects = Map.groupBy(all, (c) => c.Labels[LABEL.project]!)
      // An interrupted `down` may have left a project with networks only, as it removes them last.
      const left = f.all ? await networksOf(cli, [...projects.keys()]) : new Map<string, number>()
      const names = filters(f.filter)?.name
      const isNamed = (name: string): boolean => !names || names.some((n) => name.includes(n))
      if (deployed.some(isNamed))
        cli.err(`Deployed as stacks, which "shoal stack ls" lists: ${deployed.filter(isNamed).join(', ')}\n`)
      const rows = [...projects]
        .filter(([name]) => isNamed(name))
        .map(([Name, containers]) => {
          const states = new Map<string, number>()
          for (const c of containers) states.set(c.State, (states.get(c.State) ?? 0) + 1)
          const Status = [...states]
            .sort()
            .map(([s, n]) => `${s}(${n})`)
            .join(', ')
          return { Name, Status, ConfigFiles: containers[0]!.Labels[LABEL.files] ?? 'N/A' }
        })
      for (const [Name, n] of left) if (isNamed(Name)) rows.push({ Name, Status: `networks(${n})`, ConfigFiles: 'N/A' })
      rows.sort((a, b) => (a.Name < b.Name ? -1 : 1))
      if (f.format === 'json') return cli.out(`${JSON.stringify(rows)}\n`)
      const columns = { Name: 'NAME', Status: 'STATUS', ConfigFiles: 'CONFIG FILES' }
      if (f.format === 'table' && !f.quiet) return cli.out(wideTable(columns, rows))
      printList(
        cli,
        rows,
        { columns, shown: Object.keys(columns), id: 'Name' },
        { format: f.quiet ? '' : f.format, quiet: f.quiet ?? false },
      )
    })
}

/** The number of networks of each project that is not in `known`. */
async function networksOf(cli: Cli, known: readonly string[]): Promise<Map<string, number>> {
  const all = await (await cli.api()).get<{ Labels: Record<string, string> | null }[]>('/networks', {
    filters: { label: [LABEL.project] },
  })
  const counts = new Map<string, number>()
  for (const { Labels } of all) {
    const name = Labels?.[LABEL.project]
    if (name && !known.includes(name)) counts.set(name, (counts.get(name) ?? 0) + 1)
  }
  return counts
}

function registerImages(parent: Command, context: Context): void {
  parent
    .command('images')
    .description('List images used by the created containers')
    .argument('[service...]')
    .option('--format <format>', 'format the output. Values: [table | json]', 'table')
    .option('-q, --quiet', 'only display IDs')
    .action(async (services: string[], f: { format: string; quiet?: boolean }) => {
      const api = await context.api()
      const { containers } = await context.selectContainers(services, { orphans: true })
      if (f.quiet)
        return context.cli.out(
          [...new Set((containers as Summary[]).map((c) => `${c.ImageID.replace('sha256:', '')}\n`))].join(''),
        )
      const rows = await Promise.all(
        (containers as Summary[]).map(async (c) => {
          const image = (await findImage(api, c.ImageID)) as { RepoTags?: string[]; Size?: number } | null
          const name = image?.RepoTags?.[0] ?? ''
          const colon = name.lastIndexOf(':')
          return {
            ID: f.format === 'json' ? c.ImageID : c.ImageID.replace('sha256:', '').slice(0, 12),
            ContainerName: containerName(c),
            Repository: name.slice(0, Math.max(colon, 0)) || '<none>',
            Tag: name.slice(colon + 1) || '<none>',
            Size: f.format === 'json' ? (image?.Size ?? 0) : humanSize(image?.Size ?? 0, 3),
          }
        }),
      )
      if (f.format === 'json') return context.cli.out(`${JSON.stringify(rows)}\n`)
      const columns = { ContainerName: 'CONTAINER', Repository: 'REPOSITORY', Tag: 'TAG', ID: 'IMAGE ID', Size: 'SIZE' }
      if (f.format === 'table') return context.cli.out(wideTable(columns, rows))
      printList(context.cli, rows, { columns, shown: Object.keys(columns), id: 'ID' }, f)
    })
}
