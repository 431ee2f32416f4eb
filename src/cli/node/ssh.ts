// Runs shell scripts on other hosts, and installs Shoal there.
import { spawn } from 'node:child_process'
import { createReadStream, existsSync } from 'node:fs'
import { Exit } from '../command.js'

/** A program and its arguments. */
export type CommandLine = readonly [string, ...string[]]

/** A prefix for commands that need root. Other users need sudo without a password. */
export const ROOT = `as_root=; [ "$(id -u)" = 0 ] || as_root='sudo -n'`
/** The script that installs the package, which follows it on standard input. */
const RECEIVE = `${ROOT}
dir=$(mktemp -d) && trap 'rm -rf "$dir"' EXIT && cat >"$dir/PACKAGE" || exit 1`
/** Waits for dpkg's lock, keeps an existing daemon.json, restarts no other service, and needs no network. */
const APT_GET = `env DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -o DPkg::Lock::Timeout=300 \
-o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold -o APT::Install-Recommends=false`
const DEB = `${RECEIVE.replace('PACKAGE', 'shoal.deb')}
chmod 755 "$dir"; $as_root ${APT_GET} install -y "$dir/shoal.deb" >&2`
const TAR = `${RECEIVE.replace('PACKAGE', 'shoal.tar.gz')}
tar -C "$dir" -xzf "$dir/shoal.tar.gz" && $as_root "$dir"/shoal-*/install.sh >&2`

export const installScript = (file: string): string => (file.endsWith('.deb') ? DEB : TAR)

/** @throws Exit unless the file can be a package of Shoal */
export function checkPackage(file: string): void {
  if (!/\.(deb|tar\.gz|tgz)$/.test(file)) throw new Exit(1, `package ${file}: expected a .deb or a .tar.gz of Shoal`)
  if (!existsSync(file)) throw new Exit(1, `package ${file}: no such file`)
}

export const quoted = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`

/** The command that runs a script with the host's sh. */
export function sshCommand(host: string, options: readonly string[], script: string): CommandLine {
  // The first value of an option counts, so the user's replace these timeouts for a host that does not answer.
  const flags = ['BatchMode=yes', ...options, 'ConnectTimeout=30', 'ServerAliveInterval=15'].flatMap((o) => ['-o', o])
  return ['ssh', ...flags, '--', host, `sh -c ${quoted(script)}`]
}

/** Resolves with stdout, rejects with the tail of stderr. */
export function runScript([program, ...args]: CommandLine, inputFile?: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const p = spawn(program, args, { stdio: ['pipe', 'pipe', 'pipe'] })
    let [out, err] = ['', '']
    p.stdout.setEncoding('utf8').on('data', (text) => {
      out += text
    })
    p.stderr.on('data', (b) => {
      err += b
    })
    p.on('error', (e) =>
      reject(new Error((e as NodeJS.ErrnoException).code === 'ENOENT' ? `${program} not found in PATH` : e.message)),
    )
    p.on('close', (code) => {
      if (code === 0) resolve(out)
      else reject(new Error(err.trim().split('\n').slice(-3).join('\n') || `${program} exited with status ${code}`))
    })
    // If the script does not read its input, its exit status says why.
    p.stdin.on('error', () => {})
    if (inputFile === undefined) p.stdin.end()
    else createReadStream(inputFile).pipe(p.stdin)
  })
}
