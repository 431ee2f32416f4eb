// Files that people write for the command: env files, config.json and JSON in general, and their limits.
import { lstatSync, mkdtempSync, readFileSync, rmSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { changeConfig, readConfig } from '../../src/cli/config-file.js'
import { writeContext } from '../../src/cli/context/store.js'
import { resolveTarget } from '../../src/cli/host.js'
import { envFile, labelFile } from '../../src/cli/key-value-file.js'
import { content } from '../../src/cli/secret/content.js'
import { withTrimmedPassword } from '../../src/cli/stdin.js'
import { readFileText, readPemFile } from '../../src/common/file-text.js'
import { intBetween, seededRng } from '../../src/common/index.js'
import { findJsonProblem, readJsonFile } from '../../src/common/json-file.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-input-files-'))
process.env.DOCKER_CONFIG = dir
test.after.always(() => rmSync(dir, { recursive: true }))

function file(text: string | Uint8Array, name = 'file'): string {
  const path = join(dir, name)
  rmSync(path, { force: true })
  writeFileSync(path, text)
  return path
}

test.serial('an env file gives the same variables with any line end, and values stay as they are', (t) => {
  process.env.SHOAL_TEST_SET = 'inherited'
  const lines = ['# comment', '  A=1 # no comment', '', 'B="quoted" ', 'Log:Level=', 'SHOAL_TEST_SET', 'toString', '']
  for (const end of ['\n', '\r\n', '\r'])
    t.deepEqual(envFile(file(lines.join(end))), [
      'A=1 # no comment',
      'B="quoted" ',
      'Log:Level=',
      'SHOAL_TEST_SET=inherited',
    ])
  t.deepEqual(labelFile(file('SHOAL_TEST_SET\na.b=c')), ['SHOAL_TEST_SET', 'a.b=c'])
})

test.serial('a line that Docker refuses is refused, with its number but not its value', (t) => {
  for (const [line, why] of [
    ['export MODE=secret', /remove "export"/],
    ['MODE = secret', /"MODE" contains whitespace/],
    ['MODE\u00a0=secret', /"MODE" contains whitespace/],
    [Buffer.from('MODE=secret\xe9', 'latin1'), /:2:12: invalid UTF-8/],
  ] as const)
    for (const read of [envFile, labelFile]) {
      const { message } = t.throws(() => read(file(Buffer.concat([Buffer.from('A=1\n'), Buffer.from(line)]))))
      t.regex(message, /^invalid (env|label) file: .*\/file:2:/)
      t.regex(message, why)
      t.notRegex(message, /secret/)
    }
})

test.serial('a line that cannot be a variable is refused with its number, and without its value', (t) => {
  t.throws(() => envFile(file('A=1\n=secret')), { message: /^invalid env file: .*\/file:2: no name before "="$/ })
  t.throws(() => envFile(file('A=1\nMODE=secret\0')), { message: /\/file:2: the line contains a NUL byte$/ })
})

test.serial('files above a limit and files without an end are refused with the limit', async (t) => {
  const sparse = file('')
  truncateSync(sparse, 2 ** 33)
  for (const path of [sparse, '/dev/zero']) {
    t.throws(() => envFile(path), { message: /the limit is 2 MiB$/ })
    t.throws(() => readFileText(path), { message: /the limit is 16 MiB$/ })
    t.throws(() => readJsonFile(path), { message: /the limit is 16 MiB$/ })
    await t.throwsAsync(content(path, 'secret'), { message: /the limit is 500 KiB$/ })
  }
  t.is(Buffer.from(await content(file(Buffer.alloc(1000 * 1024)), 'config'), 'base64').length, 1000 * 1024)
})

test.serial('invalid JSON is refused with line, column and cause', (t) => {
  for (const [text, expected] of [
    ['{\n "a": 1,\n}', '2:8: remove the comma before "}"'],
    ['{\n // why\n}', '2:2: expected a key in double quotes: JSON has no comments'],
    ['{"a": \u201cb\u201d}', '1:7: expected a value: strings need plain double quotes'],
    ['{"a": "C:\\dir"}', '1:10: invalid escape sequence: write \\\\ for a backslash'],
    ['{"a": 1\n"b": 2}', '2:1: expected "," or "}"'],
    ['{"a": [', '1:8: expected a value: the file ends here'],
    ['['.repeat(20_000), '1:201: arrays or objects are nested more than 200 deep'],
    [`[${'1,'.repeat(200_000)}1]`, '1:200000: more than 100000 values'],
  ])
    t.throws(() => readJsonFile(file(text!)), { message: `${dir}/file:${expected}` })
  const brackets = '[{,\\"'.repeat(200_000)
  t.deepEqual(readJsonFile(file(JSON.stringify([brackets]))), [brackets])
})

test('the JSON validator accepts exactly what JSON.parse does', (t) => {
  const rng = seededRng(1)
  const sample = '{"a": [1, -0.5e+3, true, null, {}, []], "b\\u00e9\\n": {"c": "d"}}'
  const alphabet = '{}[],:"\\ \n\t019.eE+-tu\x01\x7f'
  for (let i = 0; i < 20_000; i++) {
    const at = intBetween(rng, 0, sample.length)
    const text =
      sample.slice(0, at) + (alphabet[intBetween(rng, 0, alphabet.length)] ?? '') + sample.slice(at + (i % 3))
    let isValid = true
    try {
      JSON.parse(text)
    } catch {
      isValid = false
    }
    if ((findJsonProblem(text) === null) !== isValid) t.fail(text)
  }
  t.pass()
})

test.serial('config.json is read as Go reads it, and a wrong type is refused with its key', (t) => {
  const read = (text: string): object => {
    file(text, 'config.json')
    return readConfig()
  }
  for (const text of ['', ' \r\n', 'null', '\ufeff{}', '{"proxies":null,"auths":null,"psFormat":null}'])
    t.deepEqual(read(text), {})
  t.deepEqual(read('{"Auths":{"Host":{"Auth":"x","email":"e"},"b":null},"CredSstore":"pass","Other":null}'), {
    auths: { Host: { auth: 'x', email: 'e' } },
    credsStore: 'pass',
    Other: null,
  })
  t.throws(() => read('{"credHelpers":{"a":1}}'), {
    message: /config.json: credHelpers.a must be a JSON string, not number$/,
  })
  t.throws(() => read('[]'), { message: /the content must be a JSON object, not array$/ })
  t.throws(() => read('{\n"auths": secret}'), { message: /config.json:2:10: expected a value$/ })
  t.throws(() => changeConfig(() => {}), { message: /config.json:2:10/ }, 'a file that cannot be read is not replaced')
})

test.serial('a config.json that is a symbolic link stays one, also before its target exists', (t) => {
  rmSync(join(dir, 'config.json'), { force: true })
  symlinkSync('target.json', join(dir, 'config.json'))
  for (const key of ['a', 'b'])
    changeConfig((c) => {
      c[key] = 1
    })
  t.true(lstatSync(join(dir, 'config.json')).isSymbolicLink())
  t.deepEqual(JSON.parse(readFileSync(join(dir, 'target.json'), 'utf8')), { a: 1, b: 1 })
})

test.serial('a context with only a CA, or that skips verification, uses TLS', (t) => {
  const tlsOf = (SkipTLSVerify: boolean, files: Record<string, Buffer>): unknown => {
    writeContext(
      { Name: 'remote', Metadata: {}, Endpoints: { docker: { Host: 'tcp://h:2376', SkipTLSVerify } } },
      files,
    )
    return resolveTarget({ context: 'remote' }).tls
  }
  t.deepEqual(tlsOf(false, { 'ca.pem': Buffer.from('CA') }), { ca: 'CA' })
  t.deepEqual(tlsOf(true, {}), { rejectUnauthorized: false })
  t.is(tlsOf(false, {}), null)
})

test.serial('whitespace around hosts, PEM lines and passwords is dropped, unless the password needs it', async (t) => {
  t.is(resolveTarget({ host: ' unix:///s\r' }).host, 'unix:///s')
  t.is(readPemFile(file('\ufeff  -----BEGIN A-----\r\n\tQQ==\r\n')), '-----BEGIN A-----\r\nQQ==\r\n')
  for (const right of ['token', ' token ']) {
    const login = async (password: string): Promise<string> =>
      password === right ? password : Promise.reject(new Error('401'))
    t.is(await withTrimmedPassword(' token ', login), right)
  }
})
