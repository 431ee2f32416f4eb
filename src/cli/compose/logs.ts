import { printable } from '../../common/printable.js'
import { containerName, LABEL } from '../../compose/index.js'
import { type Command, jsonObjects, whole } from '../command.js'
import { timestamp } from '../container/session.js'
import type { Context } from './context.js'
import { LogPrinter, shortName } from './log-lines.js'
import { printLog } from './log-stream.js'
import { hasColour } from './terminal.js'

export interface LogFlags {
  readonly follow?: boolean
  readonly index?: number
  readonly since?: string
  readonly until?: string
  readonly tail: string
  readonly timestamps?: boolean
  readonly color: boolean
  readonly logPrefix: boolean
}

/** Registers `logs` and `events`. */
export function registerLogs(parent: Command, context: Context): void {
  parent
    .command('logs')
    .description('View output from containers')
    .argument('[service...]')
    .option('-f, --follow', 'follow log output')
    .option('--index <number>', 'index of the container if service has multiple replicas', whole)
    .option(
      '--since <time>',
      'show logs since timestamp (e.g. 2013-01-02T13:23:37Z) or relative (e.g. 42m for 42 minutes)',
    )
    .option('--until <time>', 'show logs before a timestamp or relative')
    .option('-n, --tail <lines>', 'number of lines to show from the end of the logs for each container', 'all')
    .option('-t, --timestamps', 'show timestamps')
    .option('--no-color', 'produce monochrome output')
    .option('--no-log-prefix', "don't print prefix in logs")
    .action((services: string[], f: LogFlags) => logs(context, services, f))
  parent
    .command('events')
    .description('Receive real time events from containers')
    .argument('[service...]')
    .option('--json', 'output events as a stream of json objects')
    .option('--since <time>', 'show all events created since timestamp')
    .option('--until <time>', 'stream events until this timestamp')
    .action(async (services: string[], f: { json?: boolean; since?: string; until?: string }) => {
      const { name } = context.projectOrName()
      const stream = await (await context.api()).stream('GET', '/events', {
        query: {
          since: timestamp(f.since),
          until: timestamp(f.until),
          filters: { type: ['container'], label: [`${LABEL.project}=${name}`] },
        },
      })
      for await (const e of jsonObjects(stream)) {
        const { Action, Actor, timeNano } = e as {
          Action: string
          timeNano: number
          Actor: { ID: string; Attributes: Record<string, string> }
        }
        const service = Actor.Attributes[LABEL.service] ?? ''
        if ((services.length > 0 && !services.includes(service)) || Action.startsWith('exec_')) continue
        const attributes = Object.fromEntries(
          Object.entries(Actor.Attributes)
            .filter(([k]) => !k.startsWith('com.docker.compose.'))
            .sort(([a], [b]) => (a < b ? -1 : 1)),
        )
        const micros = String(Math.floor(timeNano / 1e3) % 1e6).padStart(6, '0')
        const time = `${new Date(timeNano / 1e6).toISOString().slice(0, 19)}.${micros}Z`
        if (f.json)
          context.cli.out(
            `${JSON.stringify({ action: Action, attributes, id: Actor.ID, service, time, type: 'container' })}\n`,
          )
        else {
          const text = Object.entries(attributes)
            .map(([k, v]) => `${k}=${v}`)
            .sort()
            .join(', ')
          context.cli.out(
            `${time.replace('T', ' ').replace('Z', '')} container ${Action} ${Actor.ID} (${printable(text)})\n`,
          )
        }
      }
    })
}

async function logs(context: Context, services: readonly string[], f: LogFlags): Promise<void> {
  const api = await context.api()
  const isColoured = f.color && hasColour(process.stdout, context.flags().ansi)
  const printer = new LogPrinter({ hasPrefix: f.logPrefix, hasColour: isColoured })
  await context.usesStack({ isListing: true })
  const stack = await context.stack()
  if (stack) return (await import('./stack-logs.js')).printServiceLogs(stack, services, f, printer)
  const { name, containers } = await context.selectContainers(services)
  const chosen = containers.filter((c) => !f.index || Number(c.Labels[LABEL.number]) === f.index)
  const short = (container: string): string => shortName(name, container)
  printer.expect(chosen.map((c) => short(containerName(c))))
  const query = { since: timestamp(f.since), until: timestamp(f.until), tail: f.tail, timestamps: f.timestamps }
  if (f.follow)
    return (await import('./follow-logs.js')).followLogs(context, { services, index: f.index }, printer, query)
  // As in docker compose, the containers are shown one after another, and their lines are not mixed.
  for (const c of chosen) await printLog({ api, id: c.Id, printer, name: short(containerName(c)) }, query)
}
