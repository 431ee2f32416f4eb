import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { stackProject } from '../../../src/cli/stack/project.js'
import { projectYaml } from '../../../src/compose/index.js'
import { renamedVolumeWarnings, serviceSpec, withDeployedVolumes } from '../../../src/compose/stack/index.js'
import { stackOf } from '../../compose/support.js'
import { temporaryDir } from '../../worker/support.js'

test('the output of stack config gives any stack the names that its files would', async (t) => {
  const file = join(await temporaryDir(t), 'stack.yaml')
  writeFileSync(
    file,
    `name: repo
services: {db: {build: ., volumes: ['data:/a', 'fixed:/b', 'shared:/c'], secrets: [key], configs: [page]}}
volumes: {data: {}, fixed: {name: repo_fixed}, shared: {external: true}}
secrets: {key: {file: key}}
configs: {page: {content: text}}`,
  )
  const read = (name?: string) =>
    projectYaml(stackProject(name, { composeFile: [file] }, () => {}, { addsNames: name !== undefined }))
  const direct = read('live')
  t.regex(direct, /live-db.*live_default.*live_data.*repo_fixed.*live_key.*live_page/s)
  writeFileSync(file, read())
  t.is(read('live'), direct)
})

test('a deploy warns if a volume goes back to its default name', (t) => {
  const stack = (volume: string) =>
    stackOf(`{services: {db: {image: a, volumes: ['data:/a']}}, volumes: {data: {${volume}}}}`)
  const before = stack('name: repo_data')
  const deployed = [{ ID: 'id', Version: { Index: 1 }, Spec: serviceSpec(before, 'db', () => ({ id: '', name: '' })) }]
  t.regex(renamedVolumeWarnings(stack(''), deployed).join(), /is now s_data, and its data stays in repo_data/)
  t.deepEqual(renamedVolumeWarnings(before, deployed), [])
})

test('a stack keeps the volumes that an older stack config has named, unless the file names others', async (t) => {
  const file = join(await temporaryDir(t), 'stack.yaml')
  const stack = (volume: string) => {
    writeFileSync(file, `{name: repo, services: {db: {image: a, volumes: ['data:/a']}}, volumes: {data: {${volume}}}}`)
    return stackProject('live', { composeFile: [file] }, () => {})
  }
  const after = (before: string, volume: string) => {
    const Spec = serviceSpec(stack(before), 'db', () => ({ id: '', name: '' }))
    return withDeployedVolumes(stack(volume), [{ ID: 'id', Version: { Index: 1 }, Spec }], () => {}).volumes.data!.name
  }
  t.is(after('name: repo_data', ''), 'repo_data')
  t.is(after('name: repo_data', 'name: live_data'), 'live_data')
  t.is(after('name: other_data', ''), 'live_data')
  t.is(after('', ''), 'live_data')
})
