// POSTs that write nothing, one after the other, through each gateway of a lab in turn.
import { execFile, execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { mountTable } from '../../build/src/common/mount-table.js'
import { netnsPath } from '../../build/src/lab/kernel.js'
import { call, docker, image, SHOAL, SHOALD, swarm, until, withLab } from '../lib.mjs'
import { diskWritesOf } from '../volume/disk-writes.mjs'

const DOMAIN = 'query.internal'
/** Three intervals of the standby, and one of btrfs's commits. */
const MEASURED_MS = 30_000
/** About seven requests a second. */
const PAUSE_MS = 130
const WARM_UP_MS = 3000
const WAIT_S = 180
const SCRIPT = `#!/bin/sh
read row </data/rows && printf 'Content-Length: 2\\r\\n\\r\\nok'`
const START = `mkdir -p /app/cgi-bin; echo "$SCRIPT" >/app/cgi-bin/query; chmod +x /app/cgi-bin/query
echo row >/data/rows; exec httpd -f -h /app`

function mount(isLossless) {
  const labels = ['size=512M', 'standby=10s', 'failover.max-loss=2m', `failover.lossless=${isLossless}`]
  return `src=data,dst=/data,${labels.map((label) => `volume-label=shoal.${label}`).join()}`
}

/** Returns the times of the requests, in ms. The client runs on a host of the lab, since only those reach its addresses. */
async function post(hosts, durationMs, pauseMs) {
  const client = [join(import.meta.dirname, 'client.mjs'), DOMAIN, durationMs, pauseMs, ...hosts.map((h) => h.address)]
  const args = [`--net=${netnsPath(hosts[0].netns)}`, process.execPath, ...client]
  return JSON.parse((await promisify(execFile)('nsenter', args)).stdout)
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
  await until('the gateways answer', WAIT_S, () => post(hosts, WARM_UP_MS, 0))
  const { Home, Standby } = await volume()
  const pair = [Home, Standby].map(({ Hostname }) => lab.host(Hostname))
  const [before, beganMs] = [pair.map(writtenBytes), performance.now()]
  const timesMs = await post(hosts, MEASURED_MS, PAUSE_MS)
  const seconds = (performance.now() - beganMs) / 1000
  const bytesPerS = pair.map((host, i) => (writtenBytes(host) - before[i]) / seconds)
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
