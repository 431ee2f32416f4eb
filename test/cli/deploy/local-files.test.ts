// The files beside a Compose file that are no mounts: those of secrets and configs, and .env.

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { Context } from '../../../src/cli/compose/context.js'
import { shoalFilePath } from '../../../src/cli/deploy/load.js'
import { renamedProjectWarnings } from '../../../src/cli/deploy/renamed-project.js'
import { withStorableFiles } from '../../../src/cli/deploy/secrets-configs.js'
import { stackProject } from '../../../src/cli/stack/project.js'
import { projectOf } from '../../compose/support.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-local-files-'))
test.after.always(() => rmSync(dir, { recursive: true }))

function write(name: string, content: string, mode = 0o644): string {
  writeFileSync(join(dir, name), content, { mode })
  return join(dir, name)
}

test('configs that a swarm cannot store become mounts or templates', (t) => {
  const configs = {
    empty: { file: write('empty', '') },
    script: { file: write('script', 'true', 0o755) },
    large: { file: write('large', 'x'.repeat(2e6)) },
    directory: { file: dir },
  }
  const file = JSON.stringify({ services: { a: { image: 'a', configs: Object.keys(configs) } }, configs })
  const project = withStorableFiles(projectOf(file))
  t.like(project.services.a, {
    configs: [{ source: 'empty' }, { source: 'script', mode: 0o555 }],
    volumes: [{ target: '/large', read_only: true }, { target: '/directory' }],
  })
  t.is(project.configs.empty!.template_driver, 'golang')
  t.true(project.localSources!.has(dir))
})

test('stack deploy names the variables of an unread .env that the file uses, also before an error', (t) => {
  const envFile = write('.env', 'SHOP_DATA=/secret\nUNUSED=1\n')
  const composeFile = [write('stack.yaml', 'services: {a: {image: a, volumes: ["$SHOP_DATA:/data"]}}')]
  const warnings: string[] = []
  stackProject('s', { composeFile, envFile: [envFile] }, (text) => warnings.push(text))
  t.is(warnings.length, 0)
  t.throws(() => stackProject('s', { composeFile }, (text) => warnings.push(text)))
  t.regex(warnings.at(-1)!, /\.env sets SHOP_DATA, but is not read.*--env-file.*shoal deploy/)
})

test('compose.shoal.yml counts too, but not beside compose.shoal.yaml', (t) => {
  const context = { projectFiles: () => ({ files: [], directory: dir }) } as unknown as Context
  t.is(write('compose.shoal.yml', ''), shoalFilePath(context))
  write('compose.shoal.yaml', '')
  t.throws(() => shoalFilePath(context), { message: /merge them/ })
})

test('a project in a renamed directory is told of its earlier stack', async (t) => {
  const Labels = { 'com.docker.stack.namespace': 'old', 'com.docker.stack.image': 'one' }
  const api = { get: async <T>() => [{ Spec: { Name: 'old_a', Labels } }] as T }
  const warnings = (image: string): Promise<string[]> =>
    renamedProjectWarnings(api, projectOf(`services: {a: {image: ${image}, volumes: ["db:/db"]}}\nvolumes: {db: {}}`))
  t.regex((await warnings('one')).join(), /add -p old$/)
  t.deepEqual(await warnings('two'), [])
})
