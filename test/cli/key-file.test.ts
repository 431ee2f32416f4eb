import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { checkKeyFile, saveKey } from '../../src/cli/backup/key-file.js'

function setUp(t: ExecutionContext) {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-key-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  process.env.DOCKER_CONFIG = dir
  const printed: string[] = []
  const cli = { out: (text: string) => void printed.push(text), err: () => {} }
  const save = (key: string, output?: string, isTerminal = false): void =>
    saveKey(cli, { target: 'main', key, output, isTerminal })
  return { dir, printed, save }
}

test.serial('a key file is private and never overwritten, and a key that cannot be saved is printed', (t) => {
  const { dir, printed, save } = setUp(t)
  const path = join(dir, 'main.key')
  checkKeyFile(path)
  save('one', path)
  t.is(statSync(path).mode & 0o777, 0o600)
  t.throws(() => checkKeyFile(path), { message: /it exists/ })
  t.throws(() => checkKeyFile(join(dir, 'missing/key')), { message: /ENOENT/ })
  t.throws(() => save('two', path), { message: /save the printed key/ })
  t.deepEqual([readFileSync(path, 'utf8'), printed], ['one\n', ['two\n']])
})

test.serial(
  'by default each key gets a new file in the configuration directory, and is printed only if that cannot be written',
  (t) => {
    const { dir, printed, save } = setUp(t)
    save('one', undefined, true)
    save('two')
    const read = (name: string): string => readFileSync(join(dir, 'shoal/backup-keys', name), 'utf8')
    t.deepEqual([read('main.key'), read('main-2.key'), printed], ['one\n', 'two\n', []])
    process.env.DOCKER_CONFIG = '/dev/null'
    save('three', undefined, true)
    t.is(printed.at(-1), 'three\n')
  },
)

test.serial("--output refuses a project's directory, also below it and through a link", (t) => {
  const { dir } = setUp(t)
  mkdirSync(join(dir, 'shop/keys'), { recursive: true })
  writeFileSync(join(dir, 'shop/docker-compose.yml'), '')
  symlinkSync('shop/keys', join(dir, 'link'))
  for (const name of ['shop/main.key', 'shop/keys/main.key', 'link/main.key'])
    t.throws(() => checkKeyFile(join(dir, name)), { message: /in the project of \S+docker-compose.yml.*omit --output/ })
  t.deepEqual(readdirSync(join(dir, 'shop/keys')), [])
  checkKeyFile(join(dir, 'shop/../main.key'))
})
