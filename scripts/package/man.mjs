// Generates man pages from the command declarations that --help also uses.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { gzipSync } from 'node:zlib'

const load = (module) => import(pathToFileURL(resolve('build/src', module)))

/** Escapes text for roff(7). */
const plain = (text) =>
  text
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replace(/^([.'])/gm, '\\&$1')
const bold = (text) => `\\fB${plain(text)}\\fR`
const italic = (text) => `\\fI${plain(text)}\\fR`
const sentence = (text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}`

function page({ name, section, version, summary, sections }) {
  const title = `.TH ${name.toUpperCase().replaceAll('-', '\\-')} ${section} "" "Shoal ${version}" "Shoal"`
  const body = Object.entries(sections).filter(([, text]) => text)
  return `${title}\n.SH NAME\n${plain(name)} \\- ${plain(summary)}\n${body.map(([head, text]) => `.SH ${head}\n${text.trimEnd()}\n`).join('')}`
}

const items = (rows) => rows.map(([term, text]) => `.TP\n${term}\n${plain(text)}\n`).join('')

/** --flag VALUE and what it does, with its default as --help shows it. */
function options(command) {
  return items(
    command.options
      .filter((o) => !o.hidden)
      .sort((a, b) => (a.long < b.long ? -1 : 1))
      .map((o) => {
        const value = /[<[](.+)[>\]]/.exec(o.flags)?.[1]
        const { defaultValue: standard } = o
        const shown =
          standard === undefined || standard === '' || typeof standard === 'boolean'
            ? ''
            : ` (default ${JSON.stringify(standard)})`
        const names = [o.short, o.long].filter(Boolean).map(bold).join(', ')
        return [value ? `${names} ${italic(value)}` : names, `${sentence(o.description)}${shown}`]
      }),
  )
}

const seeAlso = (pages) => pages.map(([name, section]) => `${bold(name)}(${section})`).join(', ')

/** Pages of shoal and its subcommands: shoal(1), shoal-run(1), shoal-network(1), shoal-network-create(1) ... */
async function pagesOfCommand(version) {
  const { NOUNS, WORDS } = await load('cli/commands.js')
  const { Command } = await load('cli/flags.js')
  const { globalFlags } = await load('cli/global-flags.js')
  const of = (c, related) => ({
    name: c.path.replaceAll(' ', '-'),
    section: 1,
    version,
    summary: c.description(),
    sections: {
      SYNOPSIS: plain(c.usageLine),
      ALIASES: c
        .aliases()
        .map((a) => plain(`${c.parent.path} ${a}`))
        .join(', '),
      COMMANDS: items(
        c.commands
          .filter((x) => !x.isHidden)
          .map((x) => [`${bold(`${c.path.replaceAll(' ', '-')}-${x.name()}`)}(1)`, x.description()]),
      ),
      OPTIONS: options(c),
      'SEE ALSO': seeAlso(related),
    },
  })
  const cli = { flags: {}, out() {}, err() {} }
  const program = globalFlags(new Command('shoal'))
  const shown = (entries) => Object.entries(entries).filter(([, e]) => !e.hidden)
  const list = (entries) => items(shown(entries).map(([name, e]) => [`${bold(`shoal-${name}`)}(1)`, e.text]))
  const pages = [
    {
      name: 'shoal',
      section: 1,
      version,
      summary: 'containers on this host, and on a swarm of hosts',
      sections: {
        SYNOPSIS: plain('shoal [OPTIONS] COMMAND'),
        DESCRIPTION: plain(
          "The docker command's words, flags, formats and exit statuses, for a host that runs shoald or any other engine with Docker's API.",
        ),
        COMMANDS: list(WORDS),
        'MANAGEMENT COMMANDS': list(NOUNS),
        'GLOBAL OPTIONS': options(program),
        'SEE ALSO': seeAlso([
          ['shoald', 8],
          ['shoal-daemon.json', 5],
        ]),
      },
    },
  ]
  for (const [name, entry] of shown(WORDS)) {
    const parent = new Command('shoal')
    ;(await entry.load())(parent, cli)
    pages.push(
      of(
        parent.commands.find((c) => c.name() === name),
        [['shoal', 1]],
      ),
    )
  }
  for (const [name, entry] of shown(NOUNS)) {
    const noun = new Command('shoal').command(name).description(entry.text)
    ;(await entry.load())(noun, cli)
    pages.push(of(noun, [['shoal', 1]]))
    for (const c of noun.commands) if (!c.isHidden) pages.push(of(c, [[`shoal-${name}`, 1]]))
  }
  return pages
}

async function pagesOfDaemon(version) {
  const { daemonCommand } = await load('daemon/options.js')
  const { SETTINGS, FILE_ONLY } = await load('daemon/settings.js')
  const command = daemonCommand(version)
  const type = ({ type: t, enum: values }) =>
    values ? values.map((v) => JSON.stringify(v)).join(', ') : [t].flat().join(' or ')
  const keys = [
    ...SETTINGS.map((s) => [s.key, s.kind.schema, s.description, s.kind.initial]),
    ...FILE_ONLY.map((s) => [s.key, s.schema, `accepted without effect: ${s.ignored}`, undefined]),
  ].sort(([a], [b]) => (a < b ? -1 : 1))
  return [
    {
      name: 'shoald',
      section: 8,
      version,
      summary: 'the Shoal engine',
      sections: {
        SYNOPSIS: plain('shoald [OPTIONS]'),
        DESCRIPTION: plain(`${command.description()}.`),
        OPTIONS: options(command),
        FILES: items([
          [italic('/etc/shoal/daemon.json'), 'Settings.'],
          [italic('/var/lib/shoal'), 'Images, containers, volumes, networks, and what a manager of a swarm keeps.'],
          [italic('/run/shoal/shoal.sock'), 'The Docker Engine API.'],
        ]),
        SIGNALS: items([
          [bold('SIGTERM'), 'Stop; containers run on with live-restore, else they are stopped in order.'],
          [bold('SIGHUP'), 'Read the configuration file again.'],
        ]),
        'SEE ALSO': seeAlso([
          ['shoal-daemon.json', 5],
          ['shoal', 1],
        ]),
      },
    },
    {
      name: 'shoal-daemon.json',
      section: 5,
      version,
      summary: 'settings of shoald(8)',
      sections: {
        DESCRIPTION: plain(
          'One JSON object with the keys below, as in the daemon.json of dockerd. What is given both here and as a flag is refused. `shoald --validate` names all mistakes.',
        ),
        KEYS: items(
          keys.map(([key, schema, about, initial]) => [
            `${bold(key)} (${plain(type(schema))})`,
            `${sentence(about)}${initial === undefined || initial === '' ? '' : ` (default ${JSON.stringify(initial)})`}`,
          ]),
        ),
        'SEE ALSO': seeAlso([['shoald', 8]]),
      },
    },
  ]
}

/** Writes all pages below `dir` (usr/share/man), compressed and the same at each run. */
export async function writeManuals(dir, version) {
  for (const p of [...(await pagesOfCommand(version)), ...(await pagesOfDaemon(version))]) {
    const folder = join(dir, `man${p.section}`)
    mkdirSync(folder, { recursive: true })
    writeFileSync(join(folder, `${p.name}.${p.section}.gz`), gzipSync(page(p), { level: 9 }))
  }
}
