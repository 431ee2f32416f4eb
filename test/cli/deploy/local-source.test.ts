import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'
import { type SourcePath, scanSource } from '../../../src/cli/deploy/local-source.js'
import { treeDigest } from '../../../src/common/directory-tree.js'

/** Creates a project with a directory `data`, in which the script runs. */
function project(t: ExecutionContext, script: string) {
  const directory = mkdtempSync(join(tmpdir(), 'shoal-source-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  const sh = (text: string, input?: Buffer) =>
    execFileSync('sh', ['-ec', text], { cwd: directory, encoding: 'latin1', ...(input && { input }) })
  sh(`chmod 755 .; mkdir data copy; cd data; ${script}`)
  const scan = (name = 'data', more: Partial<SourcePath> = {}) =>
    scanSource({ path: join(directory, name), displayPath: `./${name}`, ...more }, { projectDirectory: directory })
  return { directory, sh, scan }
}

test('an archive keeps modes, owners, links, holes and names that are not UTF-8', async (t) => {
  const { directory, sh, scan } = project(
    t,
    `mkdir -m 700 private; echo a >private/a; ln private/a hard; ln -s private/a soft; mkfifo fifo; : >empty
     echo b >"$(printf 'caf\\351')"; head -c 1500000 /dev/urandom >${'ü'.repeat(90)}; chmod 750 .
     truncate -s 9M holes sparse tail; echo c >>tail; echo d | dd of=sparse bs=1 seek=3000000 conv=notrunc status=none
     [ $(id -u) != 0 ] || chown 3000000:70 private/a`,
  )
  const source = await scan()
  const archive = await buffer(source.archive())
  t.true(archive.length < 1_600_000)
  sh('tar -xp --numeric-owner --warning=none -C copy', archive)
  const list = (name: string) => sh(`cd ${name}; find . -printf '%p %y %m %U:%G %n %l %Ts\\n' | sort`)
  t.is(list('copy'), list('data'))
  sh('diff -r -x fifo data copy')
  t.is(await source.digest(), await treeDigest({ path: join(directory, 'copy') }))
  t.true((await scan('copy')).diskBytes < 1_600_000)
})

test('the digest follows contents, and ignores times, modes and special files', async (t) => {
  const { sh, scan } = project(t, 'echo a >a; ln -s a link')
  const digest = async () => (await scan()).digest()
  const seen = new Set([await digest()])
  sh('touch -d 2001-01-01 data/a; chmod 600 data/a; mkfifo data/fifo')
  t.true(seen.has(await digest()))
  for (const change of [
    'echo b >a',
    'mv a b',
    'ln -sf b link',
    'mkdir d',
    'rmdir d; : >d',
    'truncate -s 1 d',
    'seq 99999 >d',
    'sed -i s/^77777/77778/ d',
  ]) {
    sh(`cd data; ${change}`)
    t.false(seen.has(await digest()), change)
    seen.add(await digest())
  }
})

test('a single file and missing directories have the digest of what they unpack to', async (t) => {
  const { sh, scan } = project(t, 'echo a >a')
  t.is(await (await scan('data/a', { fileName: 'a' })).digest(), await (await scan()).digest())
  const missing = await scan('no/such', { subdirectories: ['x/y', 'z'] })
  sh('mkdir -p copy/x/y copy/z')
  t.false(missing.exists)
  t.is(await missing.digest(), await (await scan('copy')).digest())
})

for (const [change, path] of [
  ['echo more >>a', '/a'],
  [': >big', '/big'],
  ['rm z', '/z'],
  ['echo >zz', '/zz'],
])
  test(`"${change}" during the copy fails it with the path`, async (t) => {
    const { sh, scan } = project(t, 'echo a >a; echo z >z; head -c 3000000 /dev/urandom >big; touch -d 2001-01-01 .')
    const archive = (await scan()).archive()
    await archive.next()
    // The kernel's change times advance once a timer tick.
    sh(`cd data; sleep 0.02; ${change}`)
    await t.throwsAsync(buffer(archive), { message: new RegExp(`^./data${path} changed while it was copied: stop`) })
  })

test('a change between the digest and the copy fails the copy', async (t) => {
  const { sh, scan } = project(t, 'echo a >a')
  const source = await scan()
  await source.digest()
  sh('echo b >data/a')
  await t.throwsAsync(buffer(source.archive()), { message: /changed while it was copied/ })
})

test('a link that leaves the project is never followed', async (t) => {
  const outside = project(t, 'echo private >key').directory
  const { scan } = project(t, `ln -s ${outside}/data out; ln -s /dev/stdout log; ln -s ../copy in; ln -s loop loop`)
  for (const name of ['data/out', 'data/out/key', 'data/out/missing'])
    await t.throwsAsync(scan(name), { message: /leaves the project through a symbolic link.*mount them as \.\.\// })
  await t.throwsAsync(scan('data/loop'), { message: /^cannot read .\/data\/loop \(ELOOP/ })
  t.true((await scan('data/in')).exists)
  const source = await scan()
  t.regex(source.warnings.join(), /^.\/data\/out is a symbolic link that leaves the project/)
  t.false((await buffer(source.archive())).includes('private'))
})

test.serial('an unreadable file is named, with the remedy', async (t) => {
  const { scan } = project(t, 'echo a >a; chmod 0 a')
  const user = process.geteuid!()
  if (user === 0) process.seteuid!(65534)
  t.teardown(() => process.seteuid!(user))
  await t.throwsAsync((await scan()).digest(), { message: /^cannot read .\/data\/a: permission denied. Make it/ })
})
