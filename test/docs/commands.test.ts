// Commands of the manual that are not run (manual.test.ts runs the others) are read by the programs' own parsers.
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { COMMON_COMMANDS } from '../../src/cli/common-commands.js'
import { parseOptions } from '../../src/daemon/options.js'
import { checkCommand, checkScript, findCommand } from './command-line.js'
import { fits } from './expected-output.js'
import { laptopCommands } from './laptop-commands.js'
import { commandsOf, HOSTS, kindOf } from './marks.js'
import { allPages, type Block, manualPages, readPage } from './pages.js'
import { blocksWithSetup, SETUP_PAGE } from './setup.js'
import { shellCommands } from './shell-words.js'

const blocks = manualPages().flatMap((p) => readPage(p).blocks)

/** Of each block that `check` throws for: its place and why. */
async function faults(of: readonly Block[], check: (b: Block) => unknown): Promise<string[]> {
  const found: string[] = []
  for (const b of of) {
    try {
      await check(b)
    } catch (e) {
      found.push(`${b.page}:${b.line}: ${(e as Error).message.split('\n')[0]}`)
    }
  }
  return found
}

test('each block of the manual says what it is, and which host it is for', async (t) => {
  t.deepEqual(await faults(blocks, kindOf), [])
  for (const p of manualPages()) t.deepEqual(readPage(p).indented, [], `${p}: code in fences only`)
  t.true(blocks.filter((b) => HOSTS.includes(b.marks[0]!)).length > 20)
})

test('each block of setup or cleanup belongs to one section of a guide', (t) => {
  const used = manualPages()
    .flatMap(blocksWithSetup)
    .filter(({ page }) => page === SETUP_PAGE)
  for (const { line, section } of readPage(SETUP_PAGE).blocks)
    t.is(used.filter((block) => block.line === line).length, 1, section)
})

test('the programs take every command of the manual', async (t) => {
  let count = 0
  const shown = blocks.filter((b) => ['sh', 'console'].includes(b.language))
  const found = await faults(shown, async (b) => {
    for (const { command } of commandsOf(b))
      for (const words of shellCommands(command)) {
        count++
        await checkCommand(words)
      }
  })
  t.deepEqual(found, [])
  t.true(count > 100, `${count} commands`)
})

test('the examples of the help are commands, and its guides name them', async (t) => {
  for (const { name, examples, guide } of COMMON_COMMANDS) {
    for (const words of examples.flatMap(shellCommands)) await checkCommand(words)
    t.true(readFileSync(`docs/manual/${guide}`, 'utf8').includes(`shoal ${name}`), `${guide} lacks ${name}`)
  }
})

test("the README's project has only commands and output of the guides", (t) => {
  const ofGuides = ['docs/manual/install.md', 'docs/manual/deploy.md']
    .flatMap((page) => readPage(page).blocks)
    .flatMap(({ text }) => text.split('\n').map((line) => line.replace(/^\$ /, '')))
  const shown = laptopCommands('README.md').flatMap(({ command, lines }) => [command, ...lines])
  t.deepEqual(
    shown.filter((line) => !ofGuides.includes(line)),
    [],
  )
  // The soak `readme` adds its own steps after these.
  for (const start of ['shoal swarm create', 'shoal node add'])
    t.true(
      shown.some((line) => line.startsWith(start)),
      start,
    )
})

test('the trial on machines types what the manual says', (t) => {
  // What differs from run to run: tokens, ids
  const plain = (command: string): string =>
    command
      .replace(/\\\n\s*/g, '')
      .replace(/"\$\w+"|SWMTKN-1-\.\.\.|\b[0-9a-z]{25}\b/g, 'X')
      .trim()
  const said = new Set(blocks.flatMap((b) => commandsOf(b).flatMap((s) => plain(s.command).split('\n'))))
  const typed = [
    ...readFileSync('test/vm/manual.sh', 'utf8').matchAll(/^ +(?:sees|soon \d+) (?:'[^']*'|\S+) (.+?)(?: ;;)?$/gm),
  ].map((m) => plain(m[1]!).replace(' --data-path vxlan', '')) // as in manual-lab.ts
  t.deepEqual(
    typed.filter((command) => !said.has(command)),
    [],
  )
  t.true(typed.length > 15, `${typed.length} commands`)
})

test('what other pages name of commands is there', async (t) => {
  const soaks = new Set(
    readdirSync('test', { recursive: true, encoding: 'utf8' }).map((f) => /([^/]+)\.soak\.ts$/.exec(f)?.[1]),
  )
  const wrong: string[] = []
  let count = 0
  for (const page of allPages().filter((p) => !manualPages().includes(p))) {
    const text = readFileSync(page, 'utf8')
    for (const [all, script, name] of text.matchAll(
      /\bnpm (?:run )?((?<=run )[a-z:]+|test|start)\b(?: -- ([a-z][\w-]*))?/g,
    )) {
      count++
      try {
        checkScript(script!)
        if (script === 'soak' && name && !soaks.has(name)) throw new Error('no such soak')
        if (script === 'bench' && name && !existsSync(`bench/${name}.mjs`)) throw new Error('no such benchmark')
      } catch (e) {
        wrong.push(`${page}: ${all}: ${(e as Error).message}`)
      }
    }
    for (const [all, words] of text.matchAll(/(?:`| {4})shoal ((?:[a-z][a-z-]*)(?: [a-z][a-z-]*)?)/g)) {
      count++
      await findCommand(words!.split(' ')).catch((e: Error) => wrong.push(`${page}: ${all}: ${e.message}`))
    }
  }
  t.deepEqual(wrong, [])
  t.true(count > 50, `${count} commands`)
})

test('the daemon takes every daemon.json of the manual', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-manual-'))
  const file = join(dir, 'daemon.json')
  const settings = blocks.filter((b) => b.marks[0] === 'daemon.json')
  const found = await faults(settings, (b) => {
    writeFileSync(file, b.text)
    try {
      parseOptions(['--config-file', file], '')
    } catch (e) {
      // Certificates that the reader is to make.
      if (!/tlscert \/etc\/shoal\/certs\/cert.pem: there is no such file/.test((e as Error).message)) throw e
    }
  })
  rmSync(dir, { recursive: true })
  t.deepEqual(found, [])
  t.true(settings.length > 5)
})

test('what the programs do not know is noticed', async (t) => {
  const refused = async (line: string): Promise<void> => {
    await t.throwsAsync(
      async () => {
        for (const words of shellCommands(line)) await checkCommand(words)
      },
      undefined,
      line,
    )
  }
  await refused('shoal run --colour red nginx')
  await refused('sudo shoal swarm repair')
  await refused('A=b docker ps | shoal frob')
  await refused('echo $(shoal ps --frob)')
  await refused('shoal network rm')
  await refused('shoald --frob')
  await refused('npm run frob')
  t.deepEqual(shellCommands(`a 'b c' "d" \\\n  e >f 2>&1 | g # h\ni`), [['a', 'b c', 'd', 'e'], ['g'], ['i']])
})

test('an output fits what a page shows of it, and nothing else', (t) => {
  t.true(fits('ID    NAME\n3kf...  web', 'ID NAME\n3kfab   web\n'))
  t.true(fits('a\n...\nz', 'a\nb\nc\nz'))
  t.true(fits('web  Up 2 seconds', 'web   Up Less than a second'))
  t.true(fits('id 0123456789ab here', 'id ba9876543210 here'))
  t.false(fits('a', 'a\nb'))
  t.false(fits('a (b)', 'a b'))
  t.false(fits('a\n...', 'b\na'))
})
