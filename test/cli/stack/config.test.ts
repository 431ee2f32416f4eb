import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { stackProject } from '../../../src/cli/stack/project.js'
import { projectYaml } from '../../../src/compose/index.js'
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
