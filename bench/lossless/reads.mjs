// POSTs that write nothing, one after the other, through each gateway of a lab in turn.
import { execFileSync } from 'node:child_process'
import { Agent, request } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { mountTable } from '../../build/src/common/mount-table.js'
import { call, docker, image, SHOAL, SHOALD, swarm, until, withLab } from '../lib.mjs'
import { diskWritesOf } from '../volume/disk-writes.mjs'

const DOMAIN = 'query.internal'
/** Three intervals of the standby, and one of btrfs's commits. */
const MEASURED_MS = 30_000
/** About seven requests a second. */
const PAUSE_MS = 130
const WAIT_S = 180
const SCRIPT = `#!/bin/sh
read row </data/rows && printf 'Content-Length: 2\\r\\n\\r\\nok'`
const START = `mkdir -p /app/cgi-bin; echo "$SCRIPT" >/app/cgi-bin/query; chmod +x /app/cgi-bin/query
echo row >/data/rows; exec httpd -f -h /app`

function mount(isLossless) {
  const labels = ['size=512M', 'standby=10s', 'failover.max-loss=2m', `failover.lossless=${isLossless}`]
  return `src=data,dst=/data,${labels.map((label) => `volume-label=shoal.${label}`).join()}`
}

/** Returns the time of one request, in ms. */
function post({ address }, agent) {
  const beganMs = performance.now()
  return new Promise((resolve, reject) => {
    request(`http://${address}/cgi-bin/query`, { method: 'POST', headers: { host: DOMAIN }, agent })
      .on('response', (response) => {
        if (response.statusCode !== 200) reject(new Error(`a request got status ${response.statusCode}`))
        response.resume().on('end', () => resolve(performance.now() - beganMs))
      })
      .on('error', reject)
      .end()
  })
}

function writtenBytes({ dataRoot }) {
  const { target } = mountTable().find(
    (entry) => entry.target.startsWith(`${dataRoot}/`) && entry.target.endsWith('/fs'),
  )
  return diskWritesOf({ top: target }).bytes
}

async function measure(lab, isLossless) {
  const { hosts } = lab.plan
  docker(hosts[0], 'service', 'update', '--detach', '--mount-add', mount(isLossless), 'query')
  const volume = () => call(hosts[0].socket, 'GET', '/shoal/volumes/data')
  const isReady = ({ Protection, Standby }) =>
    Protection?.Condition === 'protected' && Boolean(Standby.Lossless) === isLossless
  await until('the volume is protected', WAIT_S, () => sleep(500).then(volume).then(isReady))
  const agent = new Agent({ keepAlive: true })
  for (const host of hosts) await until('the gateway answers', WAIT_S, () => post(host, agent))
  for (let i = 0; i < 300; i++) await post(hosts[i % hosts.length], agent)
  const { Home, Standby } = await volume()
  const pair = [Home, Standby].map(({ Hostname }) => lab.host(Hostname))
  const [before, beganMs, timesMs] = [pair.map(writtenBytes), performance.now(), []]
  while (performance.now() - beganMs < MEASURED_MS) {
    timesMs.push(await post(hosts[timesMs.length % hosts.length], agent))
    await sleep(PAUSE_MS)
  }
  const seconds = (performance.now() - beganMs) / 1000
  const bytesPerS = pair.map((host, i) => (writtenBytes(host) - before[i]) / seconds)
  agent.destroy()
  if (!isReady(await volume())) throw new Error('the protection of the volume has changed during the run')
  return { timesMs, bytesPerS }
}

/** Returns the times of the requests, and what is written to the home's and the standby's disk, for each mode. */
export function measureReads({ name, subnet }) {
  return withLab({ name, subnet, managers: 3, engine: SHOALD }, async (lab) => {
    const [first] = lab.plan.hosts
    await swarm(lab)
    execFileSync(SHOAL, ['-H', `unix://${first.socket}`, 'gateway', 'enable'])
    docker(
      ...[first, 'service', 'create', '--detach', '--name', 'query', '--init', '--mount', mount(true)],
      ...['--label', `shoal.domain=${DOMAIN}:80`, '--label', 'shoal.domain.tls=none', '--env', `SCRIPT=${SCRIPT}`],
      ...['--entrypoint', 'sh', await image(lab, first), '-c', START],
    )
    return { lossless: await measure(lab, true), '--no-lossless': await measure(lab, false) }
  })
}
