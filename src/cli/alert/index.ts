import { buffer } from 'node:stream/consumers'
import type { AlertReceiverJson } from '../../common/api/alert-receivers.js'
import { fileText } from '../../common/file-text.js'
import { type Cli, type Command, Exit, forEach, type ListFlags, printList } from '../command.js'
import { type EmailFlags, emailFlags, readEmailSettings } from './email.js'
import { registerSilences } from './silences.js'

const FORMATS = ['json', 'slack', 'discord', 'ntfy']
const COLUMNS = {
  Name: 'NAME',
  Format: 'FORMAT',
  Severity: 'SEVERITY',
  Webhook: 'WEBHOOK',
  Email: 'EMAIL',
  Heartbeat: 'HEARTBEAT',
  Status: 'STATUS',
}

interface AddFlags extends EmailFlags {
  readonly webhook?: string
  readonly format?: string
  readonly heartbeat?: string
  readonly severity?: string
}

const pathOf = (name: string): string => `/shoal/alerts/${encodeURIComponent(name)}`

/** `alert` manages the receivers that the cluster notifies of its problems. */
export function registerAlert(parent: Command, cli: Cli): void {
  const list = async (): Promise<AlertReceiverJson[]> => (await cli.api()).get<AlertReceiverJson[]>('/shoal/alerts')
  emailFlags(parent.command('add'))
    .description('Add a receiver that is notified when a problem has lasted 30 seconds, and when it ends')
    .argument('<name>')
    .option('--format <format>', 'format of the messages: "json" (default), "slack", "discord" or "ntfy"')
    .option('--heartbeat <url>', 'URL that the leader requests every minute, or "-" to read it from stdin')
    .option('--severity <severity>', 'lowest severity that it gets: "warning" (default) or "critical"')
    .option('--webhook <url>', 'URL that messages are posted to, or "-" to read it from stdin')
    .action(async (name: string, f: AddFlags) => {
      checkFlags(f)
      const body = {
        Name: name,
        Email: await readEmailSettings(f),
        Webhook: await urlOf(f.webhook),
        Format: f.format,
        Severity: f.severity,
        Heartbeat: await urlOf(f.heartbeat),
      }
      await (await cli.api()).post('/shoal/alerts', { body })
      cli.out(`${name}\n`)
    })
  parent
    .command('ls')
    .alias('list')
    .description('List alert receivers')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('-q, --quiet', 'only display names')
    .action(async (f: ListFlags) => {
      const receivers = await list()
      const hasEmail = receivers.some((r) => r.Email)
      const rows = receivers.map((r) => ({
        Name: r.Name,
        Format: r.Format,
        Severity: r.Severity ?? '',
        Webhook: r.WebhookHost,
        ...(hasEmail && { Email: r.Email ? `${r.Email.To.join(', ')} via ${r.Email.ServerHost}` : '' }),
        Heartbeat: r.HeartbeatHost,
        Status: [r.Pending > 0 ? `${r.Pending} pending` : '', r.Error].filter(Boolean).join('; ') || 'ok',
      }))
      const shown = Object.keys(COLUMNS).filter(
        (key) => (key !== 'Severity' || rows.some((r) => r.Severity === 'critical')) && (key !== 'Email' || hasEmail),
      )
      printList(cli, rows, { columns: COLUMNS, shown, id: 'Name' }, f)
    })
  parent
    .command('test')
    .description('Send a test message to one or more receivers, or to all')
    .argument('[name...]')
    .action(async (given: string[]) => {
      const api = await cli.api()
      const names = given.length > 0 ? given : (await list()).map((r) => r.Name)
      if (names.length === 0) throw new Exit(1, 'there are no alert receivers: add one with shoal alert add')
      await forEach(cli, names, (name) => api.post(`${pathOf(name)}/test`))
    })
  parent
    .command('rm')
    .alias('remove')
    .description('Remove one or more alert receivers')
    .argument('<name...>')
    .action(async (names: string[]) => {
      const api = await cli.api()
      await forEach(cli, names, (name) => api.delete(pathOf(name)))
    })
  parent
    .command('ack')
    .alias('acknowledge')
    .description('Acknowledge the past failovers of one or more volumes, so that they are no longer problems')
    .argument('<volume...>')
    .action(async (names: string[]) => {
      const api = await cli.api()
      await forEach(cli, names, (name) => api.post(`/shoal/failovers/${encodeURIComponent(name)}/acknowledge`))
    })
  registerSilences(parent, cli)
}

function checkFlags({ webhook, format, heartbeat, email, smtpPasswordStdin }: AddFlags): void {
  if (webhook === undefined && heartbeat === undefined && !email)
    throw new Exit(1, 'give --webhook URL, --heartbeat URL or both; or --email ADDRESS')
  if (email && webhook !== undefined)
    throw new Exit(1, '--email cannot be combined with --webhook: add a receiver for each')
  if (smtpPasswordStdin && heartbeat === '-') throw new Exit(1, 'only the password or a URL can be read from stdin')
  if (webhook === '-' && heartbeat === '-') throw new Exit(1, 'only one URL can be read from stdin')
  if (format === undefined) return
  if (!FORMATS.includes(format))
    throw new Exit(1, `invalid --format ${JSON.stringify(format)}: use json, slack, discord or ntfy`)
  if (webhook === undefined) throw new Exit(1, '--format needs --webhook')
}

async function urlOf(flag: string | undefined): Promise<string | undefined> {
  const url = flag === '-' ? fileText(await buffer(process.stdin)).trim() : flag
  if (url === '') throw new Exit(1, 'the URL is empty: give one that begins with http:// or https://')
  return url
}
