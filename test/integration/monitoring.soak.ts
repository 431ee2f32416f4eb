// Prometheus scrapes a lab with the shipped rules, and a webhook receives its alerts, while hosts fail.
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { requireProgram } from '../support/skip.js'
import { atSwitch, getInLab, METRICS_FLAGS, METRICS_PORT, startWebhook } from './monitoring.js'
import { clock, type LabHost, lab, nodes, ok, swarm, until, webImage } from './support.js'
import { shoal } from './updates.js'

const PROMETHEUS = '127.0.0.1:9090'

const prometheus = requireProgram('prometheus')
const l = await lab('smon', '10.93.41', 3, 1, METRICS_FLAGS)
const teardowns: (() => void)[] = []
const t = { teardown: (fn: () => void): void => void teardowns.push(fn) }
try {
  const [m1, m2, m3, w1] = l.plan.hosts as [LabHost, LabHost, LabHost, LabHost]
  await swarm(l)
  const image = await webImage(l, m1)
  const config = join(l.plan.dir, 'prometheus.yml')
  const targets = l.plan.hosts.map((h) => `${h.address}:${METRICS_PORT}`)
  writeFileSync(
    config,
    JSON.stringify({
      global: { scrape_interval: '5s', evaluation_interval: '5s' },
      rule_files: [resolve('packaging/monitoring/alert-rules.yml')],
      scrape_configs: [{ job_name: 'shoal', static_configs: [{ targets }] }],
    }),
  )
  const storage = `--storage.tsdb.path=${join(l.plan.dir, 'prometheus')}`
  atSwitch(t, l, prometheus, `--config.file=${config}`, storage, `--web.listen-address=${PROMETHEUS}`)
  const query = async (expr: string): Promise<{ metric: Record<string, string> }[]> =>
    JSON.parse(await getInLab(l, `http://${PROMETHEUS}/api/v1/query?query=${encodeURIComponent(expr)}`)).data.result
  const webhook = await startWebhook(t, l)
  for (const flags of [
    ['hangs', '--webhook', `${webhook.url}/hang`],
    ['ops', '--webhook', `${webhook.url}/ops`, '--heartbeat', `${webhook.url}/ping`],
  ])
    assert.equal((await shoal(m2, 'alert', 'add', ...flags)).stderr, '')

  const announced = (): string[] =>
    webhook
      .bodies('/ops')
      .flatMap((body) => JSON.parse(body).alerts as { status: string; kind: string; subject: { name: string } }[])
      .map((a) => `${a.status} ${a.kind} ${a.subject.name}`.trim())
  const expected: string[] = []
  /** Waits until exactly these critical rules fire, and the webhook has got `news` and nothing else. */
  const expect = async (rules: string[], news: string[]): Promise<void> => {
    const startMs = clock.monotonic()
    expected.push(...news)
    await until(`announced: ${news.join()}`, 180, async () => news.every((n) => announced().includes(n)))
    console.log(`${news.join(', ')}: after ${Math.round((clock.monotonic() - startMs) / 1000)} s`)
    await until(`firing: ${rules.join()}`, 180, async () => {
      await clock.sleep(1000)
      const alerts = await query('ALERTS{alertstate="firing",severity="critical"}')
      const firing = alerts.map(({ metric }) => `${metric.alertname} ${metric.name ?? ''}`.trim()).sort()
      if (firing.join() !== rules.toSorted().join()) throw new Error(firing.join())
      return true
    })
    assert.deepEqual(announced().sort(), expected.toSorted())
  }

  const command = ['--constraint', 'node.role==manager', '--entrypoint', 'sh', image, '-c', 'exit 3']
  await ok(m1, 'service', 'create', '-d', '--name', 'loop', ...command)
  await l.kill(w1)
  await expect(['ShoalCrashLoop loop', 'ShoalNodeDown w1'], ['firing crash_loop loop', 'firing node_down w1'])

  const dashboard = JSON.parse(readFileSync('packaging/monitoring/grafana-dashboard.json', 'utf8'))
  for (const { expr } of (dashboard.panels as { targets: { expr: string }[] }[]).flatMap((p) => p.targets)) {
    const filled = expr.replaceAll('$job', 'shoal').replaceAll('$service', '.*').replaceAll('$__rate_interval', '1m')
    assert.notEqual((await query(filled)).length, 0, expr)
  }

  await ok(m1, 'service', 'rm', 'loop')
  const leader = l.host((await nodes(m1)).find((n) => n.ManagerStatus?.Leader)!.Description.Hostname)
  await l.kill(leader)
  await expect(
    ['ShoalNodeDown w1', `ShoalNodeDown ${leader.name}`],
    ['resolved crash_loop loop', `firing node_down ${leader.name}`],
  )
  await l.start(leader)
  await l.start(w1)
  await expect([], ['resolved node_down w1', `resolved node_down ${leader.name}`])
  assert.notEqual((await query('shoal_raft_leader_changes_total > 0 and shoal_raft_elections_total > 0')).length, 0)

  for (const host of [m1, m2]) await l.kill(host)
  await expect(['ShoalQuorumLost'], ['firing quorum_lost'])
  assert.match((await shoal(m3, 'status')).stdout, /swarm: The swarm does not have a leader/)
  await Promise.all([l.start(m1), l.start(m2)])
  await expect([], ['resolved quorum_lost'])
  await clock.sleep(20_000)
  assert.deepEqual(announced().sort(), expected.toSorted())
  assert.ok(webhook.bodies('/ping').length >= 3)
  assert.match((await shoal(m3, 'alert', 'ls')).stdout, /\nhangs .* 6 pending.*\nops .* ok\n/)
  console.log('each problem fired its rule, and had one beginning and one end')
} finally {
  for (const fn of teardowns) fn()
  await l.down()
}
