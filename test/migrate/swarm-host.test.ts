// The operations of `migrate swarm` on one host that need no daemon.
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { systemClock as clock } from '../../src/common/clock.js'
import { EngineApi } from '../../src/migrate/swarm/engine-api.js'
import { checkDocker, settingsMode } from '../../src/migrate/swarm/host/daemons.js'
import { VolumeCopier } from '../../src/migrate/swarm/host/volumes.js'
import { TestCertificates } from '../support/certificates.js'

function directory(t: ExecutionContext): string {
  const path = mkdtempSync(join(tmpdir(), 'shoal-swarm-host-'))
  t.teardown(() => rmSync(path, { recursive: true }))
  return path
}

test('a volume whose directory was replaced after the first copy gets the new data', async (t) => {
  const dockerRoot = directory(t)
  const Mountpoint = join(directory(t), '_data')
  const create = (file: string): void => {
    mkdirSync(Mountpoint)
    writeFileSync(join(Mountpoint, file), file)
  }
  const shoal = new EngineApi(
    {
      request: async (_engine, _method, path) => ({
        status: 200,
        body: path === '/volumes/data' ? { Mountpoint } : [],
      }),
    },
    'shoal',
  )
  const copier = new VolumeCopier({ clock, shoal, layerTool: resolve('build/native/shoal-layer') })
  t.teardown(() => copier.close())
  const copy = { name: 'data', to: 'docker', dockerRoot, switchId: 'one' } as const
  create('old')
  await copier.precopy(copy)
  renameSync(Mountpoint, `${Mountpoint}.old`)
  create('new')
  await copier.finish(copy)
  t.deepEqual(readdirSync(join(dockerRoot, 'volumes/data/_data')), ['new'])
  t.deepEqual(readdirSync(join(dockerRoot, 'volumes/data')).sort(), ['_data', '_data.before-revert-one'])
})

test('dockerd can rejoin its swarm only with its unit file and a valid node certificate', async (t) => {
  const root = directory(t)
  const unitFile = join(root, 'docker.service')
  const checkInDays = (days: number): Promise<void> =>
    checkDocker({ now: () => Date.now() + days * 86_400_000 }, root, unitFile)
  await t.throwsAsync(checkInDays(0), { message: /docker.service is missing: install Docker's package/ })
  writeFileSync(unitFile, '')
  await t.throwsAsync(checkInDays(0), { message: /swarm-node.crt is missing/ })
  const certificates = new TestCertificates(t)
  const issuer = certificates.issue()
  const { cert } = certificates.issue({ issuer, altName: 'DNS:swarm-worker', days: [-70, 20] })
  mkdirSync(join(root, 'swarm/certificates'), { recursive: true })
  writeFileSync(join(root, 'swarm/certificates/swarm-node.crt'), cert + issuer.cert)
  await checkInDays(19)
  await t.throwsAsync(checkInDays(21), { message: /node certificate is valid only until/ })
})

test('settings from a private file stay private', (t) => {
  const [missing, file] = [join(directory(t), 'daemon.json'), join(directory(t), 'daemon.json')]
  writeFileSync(file, '{}')
  chmodSync(file, 0o644)
  t.is(settingsMode({ labels: [] }, [missing, file]), 0o644)
  t.is(settingsMode({ proxies: {} }, [missing, file]), 0o600)
  chmodSync(file, 0o640)
  t.is(settingsMode({ labels: [] }, [missing, file]), 0o600)
})
