import type { FastifyInstance } from 'fastify'
import { AlertFormat, AlertReceiver } from '#proto'
import { invalid } from '../../common/index.js'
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
}
const RECEIVER_BODY: ShapeOf<ReceiverBody> = {
  Name: 'string',
  Webhook: 'string',
  Format: 'string',
  Heartbeat: 'string',
}

const formats = enumNames<AlertFormat>('format', {
  json: AlertFormat.ALERT_JSON,
  slack: AlertFormat.ALERT_SLACK,
  ntfy: AlertFormat.ALERT_NTFY,
  discord: AlertFormat.ALERT_DISCORD,
})

/** The receivers of alerts (docs/api.md). No response contains their URLs. */
export function registerAlerts(app: FastifyInstance, m: ApiModules): void {
  const alerts = (): AlertApi => monitoringOf(m).alerts

  app.get('/shoal/alerts', async () =>
    (await alerts().list()).map((r) => ({
      Name: r.name,
      Format: r.webhookHost ? formats.to(r.format) : '',
      WebhookHost: r.webhookHost,
      HeartbeatHost: r.heartbeatHost,
      Pending: r.pending,
      Error: r.error,
    })),
  )

  app.post('/shoal/alerts', async (request, reply) => {
    const body = strictObject<ReceiverBody>(request.body, RECEIVER_BODY, 'alert receiver')
    if (body.Format && !body.Webhook) throw invalid('noUrl', 'a format needs a webhook URL')
    await alerts().add(
      AlertReceiver.create({
        name: body.Name ?? '',
        webhookUrl: body.Webhook ?? '',
        heartbeatUrl: body.Heartbeat ?? '',
        format: formats.from(body.Format, AlertFormat.ALERT_JSON),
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
}
