// What a deploy finds of a project's data on this machine.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { DeployContext } from '../../../src/cli/deploy/contract.js'
import { scanLocal } from '../../../src/cli/deploy/data-source.js'
import type { Project } from '../../../src/compose/index.js'
import { LABEL } from '../../../src/compose/labels.js'
import { findDockerdProject } from '../../../src/migrate/docker/compose-project.js'
import { temporaryDirectory } from '../../runtime/image-kit.js'

test("a project is found in dockerd's data root", async (t) => {
  const root = temporaryDirectory(t)
  for (const path of ['image', 'containers/c1', 'volumes/shop_db']) mkdirSync(join(root, path), { recursive: true })
  const record = { Config: { Labels: { [LABEL.project]: 'shop' } }, MountPoints: { '/x': { Name: 'own-name' } } }
  writeFileSync(join(root, 'containers/c1/config.v2.json'), JSON.stringify(record))
  t.deepEqual(await findDockerdProject('shop', root), {
    Containers: 1,
    IsRunning: false,
    Volumes: ['shop_db', 'own-name'],
  })
  t.is(await findDockerdProject('blog', root), null)
  t.is(await findDockerdProject('shop', join(root, 'none')), null)
})

test('mounting a missing subdirectory is no local change of a source', async (t) => {
  const directory = temporaryDirectory(t)
  const source = { path: join(directory, 'data'), displayPath: './data', volumeKey: 'data', fileName: null }
  mkdirSync(source.path)
  const fingerprint = async (subdirectories: string[]) =>
    (await scanLocal({} as DeployContext, { directory } as Project, { ...source, subdirectories })).fingerprint
  const sent = await fingerprint([])
  t.is(await fingerprint(['cache']), sent)
  writeFileSync(join(source.path, 'file'), 'new')
  t.not(await fingerprint(['cache']), sent)
})
