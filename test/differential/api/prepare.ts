import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { call } from '../../../src/lab/index.js'
import { hostDir } from '../../../src/lab/plan.js'
import { until } from '../../support/until.js'
import type { Outcome } from '../compare.js'
import type { Engine, RunSequence } from '../engine.js'
import { SequenceClient } from './client.js'
import { IMAGE } from './fields.js'

/** Makes the engine a manager, with sources for bind mounts, and returns what runs sequences of requests on it. */
export async function prepareForRequests({ lab }: Engine): Promise<RunSequence> {
  const host = lab.host('m1')
  const { socket } = host
  // dockerd has neither setting, and ignores both.
  const Spec = { VolumeHomes: false, LogRetentionSeconds: 0 }
  const body = { ListenAddr: '0.0.0.0:2377', AdvertiseAddr: host.address, Spec }
  const $NODE = await call<string>(socket, 'POST', '/swarm/init', { body })
  await call(socket, 'POST', `/images/base/tag?repo=${IMAGE}`)
  const $DIR = join(hostDir(host), 'binds')
  mkdirSync(join($DIR, 'dir/submount'), { recursive: true })
  const pid = readFileSync(join(hostDir(host), 'shoald.pid'), 'utf8').trim()
  const mounts =
    'mount --bind "$0" "$0" && mount --make-shared "$0" && mount -t tmpfs -o size=1m tmpfs "$0/dir/submount"'
  execFileSync('nsenter', ['--target', pid, '--mount', 'sh', '-c', mounts, $DIR])
  return async (steps) => {
    const client = new SequenceClient(socket, { $NODE, $DIR, $REGISTRY: lab.plan.registry })
    const outcomes: Outcome[] = []
    for (const step of steps) outcomes.push(await client.run(step))
    await client.reset()
    await until('the containers of tasks and their networks are removed', async () => {
      const networks = await call<{ Name: string }[]>(socket, 'GET', '/networks')
      const containers = await call<unknown[]>(socket, 'GET', '/containers/json?all=1')
      return containers.length === 0 && !networks.some(({ Name }) => Name === 'used')
    })
    for (const volume of ['one', 'two']) await call(socket, 'DELETE', `/volumes/${volume}?force=1`)
    rmSync(join($DIR, 'absent'), { recursive: true, force: true })
    return outcomes
  }
}
