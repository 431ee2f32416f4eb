// The hashes of hash-versions.yaml, as `docker compose --profile p config --hash '*'` of upstream builds prints them.

import { resolve } from 'node:path'
import test from 'ava'
import { disk } from '../../src/compose/host-files.js'
import {
  type Container,
  configHash,
  HASH_VERSIONS,
  hasVersionedHash,
  LABEL,
  loadProject,
  planUp,
} from '../../src/compose/index.js'
import { projectOf } from './support.js'

/** The first digits of each service's hash, in the order of the file. 2.26.0 stands for upstream's 2.26.1. */
const RECORDED = {
  '2.26.0': '4066bbb1 93c7b0b3 ef66f412 3cb6c603 9e1e6f07 cbe35576 413ad147 fe036bc7',
  '2.29.0': '4066bbb1 93c7b0b3 ef66f412 3cb6c603 9e1e6f07 cbe35576 413ad147 fe036bc7',
  '2.29.7': '4066bbb1 ead32641 ef66f412 fb65b439 9e1e6f07 cbe35576 413ad147 fe036bc7',
  '2.32.4': '4066bbb1 ead32641 ead32641 fb65b439 a59fdb17 cbe35576 413ad147 fe036bc7',
  '2.38.2': '4066bbb1 ead32641 ead32641 fb65b439 a59fdb17 2c06be8f 0e4a9241 fe036bc7',
  '2.40.1': '4066bbb1 ead32641 ead32641 fb65b439 a59fdb17 2c06be8f 0e4a9241 fe036bc7',
  '5.0.2': '4066bbb1 ead32641 ead32641 fb65b439 a59fdb17 2c06be8f 0e4a9241 aead34aa',
  '5.5.1': '4066bbb1 ead32641 ead32641 fb65b439 a59fdb17 2c06be8f 0e4a9241 aead34aa',
}

const project = loadProject(disk, {
  ...{ files: [resolve('test/compose/hash-versions.yaml')], directory: '/', name: null, profiles: ['p'] },
  lookup: () => undefined,
  warn: () => {},
})
const services = Object.entries(project.services)

for (const [version, hashes] of Object.entries(RECORDED))
  test(`hashes are those of docker compose ${version}, and its containers are kept`, (t) => {
    t.is(services.map(([, s]) => configHash(s, version).slice(0, 8)).join(' '), hashes)
    const containers = services.map(([name, s]) => ({
      ...{ Id: name, Names: [`/p-${name}-1`], State: 'running' },
      Labels: { [LABEL.service]: name, [LABEL.number]: '1', [LABEL.hash]: configHash(s, version) },
    })) as unknown as Container[]
    const { kept } = planUp(
      project,
      { containers, networks: [], volumes: [], images: {} },
      { recreate: 'changed', recreateDependencies: 'changed', named: [], starts: false, removesOrphans: false },
    )
    t.is(kept.length, services.length)
  })

test('the installed version is asked for exactly if the hash depends on it', (t) => {
  for (const [name, s] of services)
    t.is(hasVersionedHash(s), new Set(HASH_VERSIONS.map((version) => configHash(s, version))).size > 1, name)
})

test('from version 2.34 on, the paths of label_file are in the hash beside their labels', (t) => {
  const fromFile = projectOf('services: {a: {image: a, label_file: l}}', { l: 'a=b' }).services.a!
  const inline = projectOf('services: {a: {image: a, labels: {a: b}}}').services.a!
  t.is(configHash(fromFile, '2.33.0'), configHash(inline, '2.33.0'))
  t.not(configHash(fromFile, '2.34.0'), configHash(inline, '2.34.0'))
  t.true(hasVersionedHash(fromFile))
})
