import type { FastifyInstance } from 'fastify'
import { AlertFormat, AlertReceiver, type AlertSilence, AlertSilenceRequest, type EmailSettings } from '#proto'
import type { AlertReceiverJson, EmailSettingsJson } from '../../common/api/alert-receivers.js'
import { invalid, rfc3339 } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import type { AlertApi } from '../../manager/index.js'
import { type ShapeOf, strictObject } from '../body.js'
import type { ApiModules } from '../contract.js'
import { enumNames } from '../convert/enum-names.js'
import { monitoringOf } from '../monitoring.js'

type P = { Params: { name: string } }

interface ReceiverBody {
  readonly Name?: string
  readonly Webhook?: string
  readonly Format?: string
  readonly Heartbeat?: string
  readonly Severity?: string
  readonly Email?: EmailSettingsJson
}
const EMAIL_BODY: ShapeOf<EmailSettingsJson> = {
  Server: 'string',
  From: 'string',
  To: 'string[]',
  Username: 'string',
  Password: 'string',
  CA: 'string',
}
const RECEIVER_BODY: ShapeOf<ReceiverBody> = {
  Name: 'string',
  Webhook: 'string',
  Format: 'string',
  Heartbeat: 'string',
  Severity: 'string',
  Email: EMAIL_BODY,
}

function emailSettingsOf(email: EmailSettingsJson): EmailSettings {
  return {
    serverUrl: email.Server ?? '',
    from: email.From ?? '',
    to: email.To ?? [],
    username: email.Username ?? '',
    password: email.Password ?? '',
    caCertificates: email.CA ?? '',
  }
}

interface SilenceBody {
  readonly Seconds?: number
  readonly Nodes?: string[]
  readonly Services?: string[]
  readonly Stacks?: string[]
  readonly Kinds?: string[]
  readonly Comment?: string
}
const SILENCE_BODY: ShapeOf<SilenceBody> = {
  Seconds: 'number',
  Nodes: 'string[]',
  Services: 'string[]',
  Stacks: 'string[]',
  Kinds: 'string[]',
  Comment: 'string',
}

const silenceJson = ({ id, expires, nodes, services, stacks, kinds, comment }: AlertSilence): object => ({
  ID: id,
  Expires: rfc3339((expires?.seconds ?? 0) * 1000),
  Nodes: Object.values(nodes),
  Services: services,
  Stacks: stacks,
  Kinds: kinds,
  Comment: comment,
})

const formats = enumNames<AlertFormat>('format', {
  json: AlertFormat.ALERT_JSON,
  slack: AlertFormat.ALERT_SLACK,
  ntfy: AlertFormat.ALERT_NTFY,
  discord: AlertFormat.ALERT_DISCORD,
})

/** The receivers of alerts, and silences (docs/api.md). No response contains a URL or a password. */
export function registerAlerts(app: FastifyInstance, m: ApiModules): void {
  const alerts = (): AlertApi => monitoringOf(m).alerts

  app.get(
    '/shoal/alerts',
    async (): Promise<AlertReceiverJson[]> =>
      (await alerts().list()).map((r) => ({
        Name: r.name,
        Format: r.webhookHost ? formats.to(r.format) : r.smtpHost && 'email',
        Severity: (r.webhookHost || r.smtpHost) && (r.isCriticalOnly ? 'critical' : 'warning'),
        WebhookHost: r.webhookHost,
        HeartbeatHost: r.heartbeatHost,
        ...(r.smtpHost && { Email: { ServerHost: r.smtpHost, To: r.emailTo } }),
        Pending: r.pending,
        Error: r.error,
      })),
  )

  app.post('/shoal/alerts', async (request, reply) => {
    const body = strictObject<ReceiverBody>(request.body, RECEIVER_BODY, 'alert receiver')
    if (body.Format && !body.Webhook) throw invalid('noUrl', 'a format needs a webhook URL')
    if (body.Severity !== undefined && !['warning', 'critical'].includes(body.Severity))
      throw invalid('badSeverity', `invalid severity "${printable(body.Severity, 80)}": use warning or critical`)
    if (body.Severity && !body.Webhook && !body.Email)
      throw invalid('noUrl', 'a severity needs a webhook URL or an email address')
    await alerts().add(
      AlertReceiver.create({
        name: body.Name ?? '',
        webhookUrl: body.Webhook ?? '',
        heartbeatUrl: body.Heartbeat ?? '',
        isCriticalOnly: body.Severity === 'critical',
        email: body.Email ? emailSettingsOf(body.Email) : null,
        format: body.Email ? AlertFormat.ALERT_EMAIL : formats.from(body.Format, AlertFormat.ALERT_JSON),
      }),
    )
    return reply.code(204).send()
  })

  app.post<P>('/shoal/alerts/:name/test', async (request, reply) => {
    await alerts().test(request.params.name)
    return reply.code(204).send()
  })

  app.delete<P>('/shoal/alerts/:name', async (request, reply) => {
    await alerts().remove(request.params.name)
    return reply.code(204).send()
  })

  app.post<P>('/shoal/failovers/:name/acknowledge', async (request, reply) => {
    await alerts().acknowledgeFailover(request.params.name)
    return reply.code(204).send()
  })

  app.get('/shoal/silences', async () => (await alerts().silences()).map(silenceJson))

  app.post('/shoal/silences', async (request, reply) => {
    const body = strictObject<SilenceBody>(request.body, SILENCE_BODY, 'silence')
    const silence = await alerts().silence(
      AlertSilenceRequest.create({
        durationMs: (body.Seconds ?? 0) * 1000,
        nodes: body.Nodes ?? [],
        services: body.Services ?? [],
        stacks: body.Stacks ?? [],
        kinds: body.Kinds ?? [],
        comment: body.Comment ?? '',
      }),
    )
    return reply.code(201).send(silenceJson(silence))
  })

  app.delete<{ Params: { id: string } }>('/shoal/silences/:id', async (request, reply) => {
    await alerts().unsilence(request.params.id)
    return reply.code(204).send()
  })
}
