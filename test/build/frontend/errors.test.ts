// biome-ignore-all lint/suspicious/noTemplateCurlyInString: Dockerfiles have such variables too
// What is wrong with a build file is reported with its lines, in the words that users of docker look up.
import test from 'ava'
import type { FrontendOptions } from '../../../src/build/frontend/contract.js'
import { refusalOf } from './kit.js'

const ATTEMPTS: readonly (readonly [file: readonly string[], refusal: string, options?: Partial<FrontendOptions>])[] = [
  // As dockerd 26.1 refuses them.
  [['FROM base:1', 'FOO x'], '2: dockerfile parse error on line 2: unknown instruction: FOO (did you mean FROM?)'],
  [
    ['FROM base:1', 'COPY x'],
    '2: dockerfile parse error on line 2: COPY requires at least two arguments, but only one was provided. Destination could not be determined',
  ],
  [
    ['FROM base:1', 'COPY --from=nostage /x /'],
    '2: nostage: failed to resolve source metadata for docker.io/library/nostage:latest: pull access denied',
  ],
  [['RUN x'], '1: no build stage in current context'],
  [[''], '1: file with no instructions'],
  [['FROM base:1', 'RUN --mount=type=nonsense true'], '2: unsupported mount type "nonsense"'],
  [['FROM base:1', 'RUN --nonsense true'], '2: dockerfile parse error on line 2: unknown flag: nonsense'],
  [['FROM base:1', 'ENTRYPOINT', 'CMD ["a", b]', 'ENV x'], '4: ENV must have two arguments'],
  [['FROM base:1'], 'target stage "nowhere" could not be found', { target: 'nowhere' }],

  // Lines that go on are reported as a whole.
  [
    ['FROM base:1', 'RUN a \\', '  b', 'COPY \\', ' x'],
    '4-5: dockerfile parse error on line 4: COPY requires at least two arguments, but only one was provided. Destination could not be determined',
  ],
  [
    ['FROM base:1', 'COPY a <<E', 'E'],
    '2-3: dockerfile parse error on line 2: COPY cannot accept a heredoc as a destination',
  ],
  [
    ['FROM base:1', 'COPY <<../e /', '../e'],
    '2-3: "../e" is not a valid file name; a heredoc\'s name is the file name, and the destination is its directory',
  ],
  [['FROM base:1', 'RUN a\0'], '2: line contains a NUL character; save the file as UTF-8, without it'],
  [['FROM base:1', 'RUN <<EOF', 'a'], '2-3: unterminated heredoc'],
  [['FROM base:1', 'CMD ["a", 1]'], '2: when using JSON array syntax, arrays must be comprised of strings only'],
  [['ARG SOURCE_DATE_EPOCH=now', 'FROM base:1'], '1: invalid SOURCE_DATE_EPOCH: now; use seconds since 1970'],
  [['FROM base:1', 'ADD ssh://-oProxyCommand=x/r.git /'], '2: invalid repository URL: ssh://-oProxyCommand=x/r.git'],
  [['ARG A', 'RUN x'], '2: no build stage in current context'],
  [['ARG A'], '1: dockerfile contains no stages to build'],
  [['FROM ${A}'], '1: base name (${A}) should not be blank'],
  [['FROM --platform=$A base:1'], '1: empty platform value from expression $A'],
  [
    ['FROM BASE'],
    '1: failed to parse stage name "BASE": invalid reference format: repository name (library/BASE) must be lowercase',
  ],
  [
    ['FROM base:1 AS 1a'],
    '1: dockerfile parse error on line 1: invalid name for build stage: "1a", name can\'t start with a number or contain symbols',
  ],
  [
    ['FROM base:1 AS build', 'FROM base:1', 'COPY --from=biuld /x /'],
    '3: biuld: failed to resolve source metadata for docker.io/library/biuld:latest: pull access denied (did you mean build?)',
  ],
  [['FROM base:1', 'COPY --from=7 /x /'], '2: invalid stage index 7'],
  [['FROM base:1 AS a', 'COPY --from=a /x /'], '2: circular dependency detected on stage: a'],
  [
    ['FROM base:1 AS a', 'COPY --from=b /x /', 'FROM base:1 AS b'],
    '2: cannot copy from stage "b", it needs to be defined before current stage "a"',
    { target: 'a' },
  ],
  [
    ['FROM base:1', 'COPY --from=$A /x /'],
    '2: variable expansion is not supported for --from, define a new stage with FROM using ARG from global scope as a workaround',
  ],
  [
    ['FROM base:1', 'RUN --mount=from=$A true'],
    "2: 'from' doesn't support variable expansion, define alias stage instead",
  ],
  [['FROM base:1', 'RUN --mount=type=cache true'], '2: invalid mount target "/"'],
  [['FROM base:1', 'RUN --mount=type=bind,sise=1 true'], "2: unexpected key 'sise' in 'sise=1' (did you mean size?)"],
  [
    ['FROM base:1', 'RUN --security=insecure true'],
    '2: dockerfile parse error on line 2: RUN --security=insecure is not allowed: privileged build commands are not supported',
  ],
  [
    ['FROM base:1', 'RUN --network=host true'],
    '2: RUN --network=host is not allowed; allow it with "docker buildx build --allow network.host"',
  ],
  [
    ['FROM base:1', 'COPY --chmod=9 a b'],
    "2: invalid chmod parameter: '9'. it should be octal string and between 0 and 07777",
  ],
  [['FROM base:1', 'COPY http://a/b /'], "2: source can't be a URL for COPY"],
  [['FROM base:1', 'COPY https://a/b.git /'], "2: source can't be a git ref for COPY"],
  [['FROM base:1', 'ADD --checksum=sha256:00 a /'], '2: checksum requires HTTP(S) or Git sources'],
  [['FROM base:1', 'STOPSIGNAL SIGNOTHING'], '2: invalid signal: SIGNOTHING'],
  [['FROM base:1', 'EXPOSE 80000'], '2: invalid containerPort: 80000'],
  [
    ['FROM base:1', 'ONBUILD ONBUILD RUN a'],
    "2: dockerfile parse error on line 2: Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed",
  ],
  [
    ['FROM base:1', 'ENV A="${B:?must be there}"'],
    '2: failed to process "\\"${B:?must be there}\\"": B: must be there',
  ],
  [
    ['FROM base:1', 'LABEL a="b'],
    '2: failed to process "\\"b": unexpected end of statement while looking for matching double-quote',
  ],
  [['# escape=x', 'FROM base:1'], "1: invalid escape token 'x' does not match ` or \\"],
  [
    ['# syntax=me/frontend:1', 'FROM base:1'],
    '1: the syntax me/frontend:1 is not supported: the builder has a built-in Dockerfile frontend and runs no frontend images; use docker/dockerfile:1',
  ],
  [
    ['# check=skip=all;nonsense=1', 'FROM base:1'],
    '1: invalid check option "nonsense=1"; use skip=RULE,..., experimental=RULE,... or error=true',
  ],
]

for (const [file, refusal, options] of ATTEMPTS)
  test(`${JSON.stringify(file.join('\n'))} is refused`, async (t) => {
    t.is(await refusalOf(file, options), refusal)
  })
