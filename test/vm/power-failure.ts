import assert from 'node:assert/strict'
import type { Forecast, StackForecast } from '../../src/common/api/forecast.js'
import { systemClock } from '../../src/common/index.js'
import { API } from './cloud-hosts.js'
import { HOSTS } from './cloud-network.js'
import type { ReadmeContext } from './readme-context.js'
import { fetchFile, lostWrites, waitFor, waitForAllGateways, webProcesses } from './shop.js'
import { isAcknowledgedWrite } from './traffic.js'

/** The forecast's downtime is an estimate. The outage may be so many times as long. */
const DOWNTIME_FACTOR_MAX = 2

/** Switches off the host that has the application's data, and checks the outage, the writes and the alert. */
export async function failHome(context: ReadmeContext): Promise<void> {
  const { laptop, machines, network, traffic } = context
  const home = (await webProcesses(machines)).findIndex(Boolean)
  const { name } = HOSTS[home]!
  const readForecast = async (): Promise<StackForecast> => {
    const { Failures }: Forecast = JSON.parse(await machines[home]!.ok(`${API}/shoal/forecast`))
    return Failures.find(({ Nodes }) => Nodes[0]!.Hostname === name)!.Stacks.find((s) => s.Name === 'shop')!
  }
  await waitForAllGateways(context)
  // The earlier steps have interrupted the standby, which has to catch up.
  await waitFor('the forecast of a lossless failover', 120, async () => (await readForecast()).Lossless === true)
  const forecast = await readForecast()
  assert.equal(forecast.Outcome, 'returns', JSON.stringify(forecast))
  const earlierMessages = network.webhookMessages().length

  await machines[home]!.close()
  const failedMs = systemClock.now()
  const firstWrite = () => traffic.since(failedMs).find(isAcknowledgedWrite)
  await waitFor(`a write after the failure of ${name}`, 900, () => firstWrite() !== undefined)
  const downtimeSeconds = (firstWrite()!.endedMs - failedMs) / 1000

  const survivors = HOSTS.filter((host) => host.name !== name)
  for (const { publicAddress } of survivors) assert.equal(await fetchFile(laptop, publicAddress, '/'), 'Welcome')
  const lost = await lostWrites(context, survivors[0]!.publicAddress)
  console.log(`writes resumed after ${downtimeSeconds} s (forecast: ${forecast.DowntimeSeconds} s)`)
  console.log(`${lost.length} of ${traffic.requests.filter(isAcknowledgedWrite).length} acknowledged writes were lost`)
  assert.ok(downtimeSeconds <= DOWNTIME_FACTOR_MAX * forecast.DowntimeSeconds!, 'the outage was too long')
  assert.deepEqual(lost, [])
  assert.match(await laptop.run('shoal exec shop_web.1 busybox cat /uploads/first'), /^first$/m)
  assert.match(await laptop.run('shoal status || true'), new RegExp(`^${name} +down `, 'm'))

  const messages = () => network.webhookMessages().slice(earlierMessages)
  await waitFor(`an alert that names ${name}`, 120, () =>
    messages().some(({ title, body }) => title.includes('FIRING') && body.includes(name)),
  )
  for (const { path, title, body } of messages()) console.log(`POST ${path}: ${title}\n${body}`)
}
