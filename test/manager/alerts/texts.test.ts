// What a message says at the time at which it is sent.
import test from 'ava'
import { Alert, AlertEvent, AlertFormat, AlertReceiver } from '#proto'
import { truncated, truncatedToBytes } from '../../../src/common/printable.js'
import { CLUSTER_NAME_LABEL, withValidClusterName } from '../../../src/common/rules/cluster-name.js'
import { webhookRequest } from '../../../src/manager/alerts/message.js'
import { updatedEvent } from '../../../src/manager/alerts/outdated.js'
import { timestamp } from '../../../src/manager/objects/index.js'

test('a text is shortened at the end of a word', (t) => {
  const text = 'the volume is too full'
  t.deepEqual(
    [22, 21, 18, 17, 8].map((length) => truncated(text, length)),
    [text, 'the volume is too…', 'the volume is too…', 'the volume is…', 'the…'],
  )
  t.is(truncatedToBytes(text, 19), 'the volume is…')
  t.is(truncated(`a ${'x'.repeat(200)}`, 100).length, 100)
})

test('a successful update is not titled as firing', (t) => {
  const receiver = AlertReceiver.create({ format: AlertFormat.ALERT_NTFY })
  const headersOf = (...kinds: string[]) => {
    const events = kinds.map((kind) => ({ alert: Alert.create({ kind }), resolvedAt: null }))
    return webhookRequest(receiver, { clusterId: 'c', manager: 'm1', events, dropped: 0 }).headers
  }
  t.like(headersOf('image_updated'), { title: '[INFO:1] Shoal cluster c', priority: 'default' })
  t.like(headersOf('image_updated', 'node_down'), { title: '[FIRING:1, INFO:1] Shoal cluster c', priority: 'high' })
})

test('"Still down" is left out once the site answers, although its alert is not resolved yet', (t) => {
  const outage = Alert.create({ key: 'site', kind: 'domain_failing', severity: 'critical', needsOperator: true })
  const warning = Alert.create({ key: 'backup', kind: 'backup_failed', severity: 'warning', needsOperator: true })
  const text = 'Resolved: node w1\nStill down: domain a.test'
  const event = AlertEvent.create({ alert: Alert.create(), resolvedAt: timestamp(1), text })
  t.is(updatedEvent(event, [outage, warning], new Set()).text, text)
  t.is(updatedEvent(event, [outage, warning], new Set(['site'])).text, 'Resolved: node w1')
})

test("a title has the cluster's name, which must fit into a header", (t) => {
  const receiver = AlertReceiver.create({ format: AlertFormat.ALERT_NTFY })
  const notification = { clusterId: 'c', clusterName: 'prod-eu', manager: 'm1', events: [], dropped: 0 }
  t.is(webhookRequest(receiver, notification).headers?.title, '[TEST] Shoal cluster prod-eu')
  for (const name of ['prod-eu', '']) t.notThrows(() => withValidClusterName({ [CLUSTER_NAME_LABEL]: name }))
  for (const name of ['a\nb', 'büro', '@all', 'a'.repeat(64)])
    t.throws(() => withValidClusterName({ [CLUSTER_NAME_LABEL]: name }), { message: /^invalid cluster name .*: use/ })
})
