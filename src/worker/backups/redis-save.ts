// Makes Redis and Valkey save their data before a backup. By default they save a few changes only once an hour.
import { type Clock, ShoalError, unavailable } from '../../common/index.js'
import { REDIS, storeOfImage } from '../../common/rules/data-stores.js'
import type { ContainerService, ContainerView } from '../../engine/index.js'
import { TASK_LABEL } from '../task-label.js'
import { REDIS_SAVE_TIMEOUT_MS } from './options.js'
import { discardOutput, runInTask } from './task-command.js'

/**
 * A POSIX shell script that runs BGSAVE on each server in the container, and waits for it. It skips a server with an
 * append-only file, without save points, or without changes. The passwords that it tries are those of `redisVariables`, of the
 * configuration files, and of the variables that common images read.
 */
export const REDIS_SAVE_SCRIPT = `cli=$(command -v redis-cli || command -v valkey-cli)
fail() { echo "$1" >&2; exit 1; }
setting() { [ -z "$SHOAL_CONFIGS" ] || sed -n "s/^ *$1  *//p" $SHOAL_CONFIGS 2>/dev/null | tail -n 1 | tr -d '\\r' | sed "s/^[\\"']\\\\(.*\\\\)[\\"'] *$/\\\\1/"; }
ask() { "$cli" $address "$@" 2>/dev/null | tr -d '\\r'; }
has() { ask INFO persistence | grep -qx "$1"; }
log_in() {
  for password; do
    export REDISCLI_AUTH="$password" VALKEYCLI_AUTH="$password"
    [ "$(ask PING)" != PONG ] || return 0
  done
  return 1
}
await_save() { while has rdb_bgsave_in_progress:1; do sleep 0.2 2>/dev/null || sleep 1; done; }

given=$REDISCLI_AUTH
for comm in $(grep -lsx -e redis-server -e valkey-server /proc/[0-9]*/comm); do
  title=$(tr '\\0' ' ' <"\${comm%comm}cmdline" 2>/dev/null) || continue
  case $title in '' | *'[sentinel]'*) continue ;; esac
  [ "$(setting appendonly)" != yes ] || continue
  [ -n "$cli" ] || fail "the image has no redis-cli"
  address=$(echo "$title" | sed -n 's/^[^ ]* unixsocket:\\([^ ]*\\).*/-s \\1/p; s/^[^ ]* [^ ]*:\\([0-9][0-9]*\\) .*/-p \\1/p')
  log_in "$given" "$SHOAL_PASSWORD" "$(eval "printf %s \${SHOAL_PASSWORD_WORD:-''}" 2>/dev/null)" "$(setting requirepass)" \\
    "$REDIS_PASSWORD" "$VALKEY_PASSWORD" "$(cat "\${REDIS_PASSWORD_FILE:-/dev/null}" 2>/dev/null)" ||
    fail "redis-cli cannot log in"
  if has aof_enabled:1 || [ "$(ask CONFIG GET save)" = save ]; then continue; fi
  await_save
  if has rdb_changes_since_last_save:0; then continue; fi
  reply=$(ask BGSAVE)
  case $reply in *started* | *'in progress'*) ;; *) fail "BGSAVE: $reply" ;; esac
  await_save
  has rdb_last_bgsave_status:ok || fail "BGSAVE has failed"
done
`

type Config = Pick<ContainerView['config'], 'Image' | 'Entrypoint' | 'Cmd' | 'Env'>

/** The value of `--requirepass` in a shell script: quoted parts, command substitutions and other characters, up to a blank. */
const PASSWORD_WORD = /--requirepass\s+((?:"(?:\$\([^)]*\)|\\.|[^"\\])*"|'[^']*'|\$\([^)]*\)|\\.|[^\s;&|"'\\])+)/

/**
 * Returns the variables of the script for a container, or null if it runs no Redis that needs a save. They are not arguments,
 * since events show those. Pure.
 */
export function redisVariables({ Image, Entrypoint, Cmd, Env }: Config): string[] | null {
  const variables = Env ?? []
  const flags = variables.flatMap(
    (entry) => /^(?:REDIS|VALKEY)_(?:ARGS|EXTRA_FLAGS)=(.*)/s.exec(entry)?.[1]?.split(/\s+/) ?? [],
  )
  const words = [...(Entrypoint ?? []), ...(Cmd ?? []), ...flags]
  const text = words.join(' ')
  const isRedis = storeOfImage(Image) === REDIS || /\b(redis|valkey)-server\b/.test(text)
  if (!isRedis || /--appendonly[\s"']+yes/i.test(text) || /--save(\s+(""|''|--)|\s*$)/.test(text)) return null
  const position = words.indexOf('--requirepass')
  // The container's own shell has evaluated this word already.
  const word = words.map((script) => PASSWORD_WORD.exec(script)?.[1]).find(Boolean)
  return [
    `SHOAL_PASSWORD=${position < 0 ? '' : (words[position + 1] ?? '')}`,
    `SHOAL_PASSWORD_WORD=${word ?? ''}`,
    `SHOAL_CONFIGS=${(text.match(/[\w./-]+\.conf\b/g) ?? []).join(' ')}`,
  ]
}

/** Makes the servers in these containers save, if they belong to tasks. Returns a warning for each that has not saved. */
export async function saveRedis(
  { containers, clock, signal }: { containers: ContainerService; clock: Clock; signal: AbortSignal },
  writers: readonly ContainerView[],
): Promise<string[]> {
  const warnings: string[] = []
  for (const { config, name } of writers) {
    const [env, taskId] = [redisVariables(config), config.Labels?.[TASK_LABEL]]
    if (!env || !taskId) continue
    const timeout = new AbortController()
    using _timer = clock.after(REDIS_SAVE_TIMEOUT_MS, () =>
      timeout.abort(unavailable('saveTimeout', 'it took too long')),
    )
    try {
      const command = { taskIds: [taskId], command: ['sh', '-c', REDIS_SAVE_SCRIPT], env }
      await runInTask(containers, command, discardOutput, AbortSignal.any([signal, timeout.signal]))
    } catch (caught) {
      signal.throwIfAborted()
      warnings.push(
        `Redis in ${name} has not saved first, so up to an hour of its changes may be missing (${ShoalError.from(caught).message}): give the service its password in REDISCLI_AUTH, or turn on its append-only file`,
      )
    }
  }
  return warnings
}
