// `shoal protect` and the deploy that converts the data, on one host with real btrfs.
import test from 'ava'
import type { ClusterVolumeJson } from '../../src/common/api/cluster-volume.js'
import { requireBtrfs } from '../support/btrfs.js'
import { ComposeFolder } from './compose-kit.js'
import { call, lab, swarm, until, webImage } from './support.js'

test.before(requireBtrfs)

test('an interrupted conversion is finished by the next deploy', async (t) => {
  t.timeout(400_000)
  const l = await lab('iprot', '10.108.41', 1, 0)
  const m1 = l.host('m1')
  const folder = new ComposeFolder(m1, { DOCKER_CONFIG: '/nonexistent', COMPOSE_PROJECT_NAME: 'shop' })
  t.teardown(async () => {
    folder.remove()
    await l.down()
  })
  const image = await webImage(l, m1)
  await swarm(l)
  const inspect = (name: string) => call<ClusterVolumeJson>(m1.socket, 'GET', `/shoal/volumes/${name}`)
  const db = { image, stop_signal: 'SIGKILL', volumes: ['db:/db'], deploy: { update_config: { monitor: '100ms' } } }
  folder.write('compose.yaml', JSON.stringify({ services: { db }, volumes: { db: {} } }))
  await folder.shoal('deploy')
  await folder.shoal('exec', 'shop_db.1', 'sh', '-c', 'echo kept >/db/row')

  t.regex(await folder.shoal('protect', '--standby', '--dry-run'), /shoal.size: 2G/)
  const report = await folder.shoal('protect', '--backup', 'daily', '--standby', '--size', '256M')
  t.regex(report, /Still missing:\n.*shoal backup target add.*\n.*shoal swarm join-token/)
  const interrupted = folder.start('deploy')
  await until('the conversion has begun', 120, async () => {
    const { Move, LastMove } = await inspect('shop_db')
    return Boolean(Move ?? LastMove)
  })
  interrupted.kill('SIGINT')
  const { stdout, stderr } = await interrupted.end
  t.regex(stdout, /Convert shop_data.group on m1 to a size of 256MiB\n.*stop for about/)
  t.notRegex(stderr, /volume move/)
  t.regex(await folder.shoal('deploy'), /If m1 fails: stack shop needs an operator/)
  const { Labels, Copies } = await inspect('shop_db')
  t.is(Labels['shoal.backup'], '0 3 * * *')
  t.is(Copies.find(({ State }) => State === 'active')?.FileSystem?.Size, 256 * 1024 ** 2)
  t.is(await folder.shoal('exec', 'shop_db.1', 'cat', '/db/row'), 'kept')
})
