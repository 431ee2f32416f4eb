// Runs shell scripts on other hosts, and installs Shoal there.
import { spawn } from 'node:child_process'
import { createReadStream, statSync } from 'node:fs'
import { Exit } from '../command.js'
import { optionFlags, sshArguments } from '../ssh-address.js'
import { NON_INTERACTIVE_FLAGS } from '../ssh-client.js'

/** A program and its arguments. */
export type CommandLine = readonly [string, ...string[]]

/** A prefix for commands that need root. Other users need sudo without a password. */
export const ROOT = `as_root=; [ "$(id -u)" = 0 ] || as_root='sudo -n'`
/** `unattended` discards a command's output once the connection is lost, so that SIGPIPE does not interrupt dpkg. */
const PREPARE = `${ROOT}
dir=$(mktemp -d) && trap 'rm -rf "$dir"' EXIT || exit 1
unattended() {
  { "$@" 2>&1; echo $? >"$dir/status"; } | { cat >&2; cat >/dev/null; }
  [ "$(cat "$dir/status")" = 0 ] || exit 1
}`
/** Waits for dpkg's lock, keeps an existing daemon.json, restarts no other service, and needs no network. */
const APT_GET = `env LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -o DPkg::Lock::Timeout=300 \
-o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold -o APT::Install-Recommends=false`
/**
 * Defines `apt_get`, which waits up to five minutes for the locks of apt's lists and downloads too. apt has no option for
 * that, and cloud-init and apt-daily hold them after a boot.
 */
const WAITING_APT_GET = `apt_get() {
  for _ in $(seq 150); do
    { $as_root ${APT_GET} "$@" 2>&1; echo $? >"$dir/apt.status"; } | tee "$dir/apt.log"
    grep -Eq '^E: Could not get lock .*/(lists|archives)/lock' "$dir/apt.log" || break
    sleep 2
  done
  return "$(cat "$dir/apt.status")"
}`
/** apt refuses to run while dpkg's journal has entries. If another dpkg is writing them, this fails, and apt waits. */
const RESUME_DPKG = `[ -z "$(ls /var/lib/dpkg/updates)" ] ||
  $as_root env DEBIAN_FRONTEND=noninteractive dpkg --force-confdef --force-confold --configure -a >/dev/null 2>&1`
const DEB = `${PREPARE}
cat >"$dir/shoal.deb" || exit 1
dpkg-deb --contents "$dir/shoal.deb" >/dev/null 2>&1 || { echo "the package is damaged: copy or build it again" >&2; exit 1; }
${RESUME_DPKG}
${WAITING_APT_GET}
# A new host has no package lists, which a missing dependency needs.
$as_root apt-get --simulate install "$dir/shoal.deb" >/dev/null 2>&1 || apt_get update >/dev/null
chmod 755 "$dir"; unattended apt_get install -y "$dir/shoal.deb"`
const TAR = `${PREPARE}
cat >"$dir/shoal.tar.gz" && tar -C "$dir" -xzf "$dir/shoal.tar.gz" && unattended $as_root "$dir"/shoal-*/install.sh`

/** The script that installs the package, which follows it on standard input. */
export const installScript = (file: string): string => (file.endsWith('.deb') ? DEB : TAR)

/**
 * The script that installs packages from the host's apt sources. A failed update may concern an unrelated source, so it
 * is reported only if the installation fails. The gateway needs HAProxy's program, not its service.
 */
export const aptInstallScript = (names: readonly string[]): string => `${PREPARE}
${RESUME_DPKG}
${WAITING_APT_GET}
apt_get update >/dev/null
update_errors=$(grep -E '^(E:|W: Failed)' "$dir/apt.log" | head -n 2)
(unattended apt_get install -y ${names.join(' ')}) || { printf '%s\\n' "$update_errors" >&2; exit 1; }
${names.includes('haproxy') ? '$as_root systemctl disable --now haproxy >/dev/null 2>&1 || true' : ''}`

/** @throws Exit unless the file can be a package of Shoal */
export function checkPackage(file: string): void {
  if (!/\.(deb|tar\.gz|tgz)$/.test(file)) throw new Exit(1, `package ${file}: expected a .deb or a .tar.gz of Shoal`)
  if (/shoal-(cli-[^/]*|[^/]*-npm-linux-\w+)\.tgz$/.test(file))
    throw new Exit(1, `package ${file} is for npm: specify the .deb or the .tar.gz`)
  if (statSync(file, { throwIfNoEntry: false })?.isDirectory() ?? true)
    throw new Exit(1, `package ${file}: no such file`)
}

export const quoted = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`

/**
 * The command with which any login shell runs a script with sh. It escapes the characters that csh or fish interpret
 * even between single quotes.
 */
export function shellCommand(script: string): string {
  const escaped = script.replace(/['\\!\n]/g, (c) => `\\${c.charCodeAt(0).toString(8).padStart(4, '0')}`)
  return `sh -c 'eval "shift; $(printf %b "$1")"' sh '${escaped}'`
}

/** The last lines of a program's output, which usually have its error. */
export const lastLines = (output: string): string =>
  output
    .trim()
    .split(/[\r\n]+/)
    .slice(-3)
    .join('\n')

/** The command that runs a script with the host's sh. */
export function sshCommand(host: string, options: readonly string[], script: string): CommandLine {
  // The first value of an option counts, so the user's replace these timeouts for a host that does not answer.
  const flags = optionFlags(['BatchMode=yes', ...options, 'ConnectTimeout=30', 'ServerAliveInterval=15'])
  return ['ssh', ...sshArguments({ host }, [...NON_INTERACTIVE_FLAGS, ...flags]), shellCommand(script)]
}

/** Resolves with stdout, rejects with the tail of stderr, or of stdout if that is empty. */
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
      else reject(new Error(lastLines(err) || lastLines(out) || `${program} exited with status ${code}`))
    })
    // If the script does not read its input, its exit status says why.
    p.stdin.on('error', () => {})
    if (inputFile === undefined) p.stdin.end()
    else
      createReadStream(inputFile)
        .on('error', (e) => {
          reject(e)
          p.kill()
        })
        .pipe(p.stdin)
  })
}
