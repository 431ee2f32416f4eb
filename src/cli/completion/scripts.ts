// Each script asks this program for the next words, one per line with a description after a tab, so the scripts never
// become outdated. If there are none, the shell offers files.

const BASH = `# bash completion for shoal: source this, or put it as shoal into /usr/share/bash-completion/completions
_shoal() {
    # bash splits words at : and =, which occur in image names and flags. Parse the line itself, and return only
    # the part of each candidate after the last such character.
    local line=\${COMP_LINE:0:COMP_POINT} current=\${COMP_WORDS[COMP_CWORD]}
    local -a words found
    local word
    # Without -r, read removes the backslashes of an earlier completion. The _ keeps an empty last word.
    IFS=$' \\t\\n' read -a words <<<"\${line}_"
    IFS= read current <<<"$current"
    [[ $current == [:=] ]] && current=
    local last=\${words[\${#words[@]}-1]%_}
    words[\${#words[@]}-1]=$last
    local before=\${last%"$current"}
    # The bash 3.2 of macOS has neither mapfile nor compopt.
    while IFS= read -r word; do found+=("$word"); done < <(shoal __complete -- "\${words[@]:1}" 2>/dev/null | cut -f1)
    COMPREPLY=()
    # bash inserts candidates as they are, so each is quoted.
    for word in "\${found[@]}"; do
        word=\${word#"$before"}
        [[ $word ]] && printf -v word %q "$word"
        COMPREPLY+=("$word")
    done
    [[ \${#found[@]} -eq 1 && $found == *[:=] ]] && compopt -o nospace 2>/dev/null
}
complete -o default -F _shoal shoal
`

const ZSH = `#compdef shoal
# zsh completion for shoal: source this, or put it as _shoal into a directory of $fpath
_shoal() {
    local -a found rows open
    local line
    found=("\${(@f)$(shoal __complete -- "\${(@Q)words[2,CURRENT]}" 2>/dev/null)}")
    if [[ -z $found[1] ]]; then
        _files
        return
    fi
    for line in $found; do
        if [[ \${line%%$'\\t'*} == *[:=] ]]; then
            open+=("\${line%%$'\\t'*}")
        else
            rows+=("\${\${line%%$'\\t'*}//:/\\\\:}:\${line#*$'\\t'}")
        fi
    done
    (( $#open )) && compadd -S '' -a open
    (( $#rows )) && _describe shoal rows
}
if [[ $funcstack[1] == _shoal ]]; then
    _shoal "$@"
else
    compdef _shoal shoal
fi
`

const FISH = `# fish completion for shoal: source this, or put it as shoal.fish into ~/.config/fish/completions
function __shoal_complete
    set -l words (commandline -opc)
    set -l found (shoal __complete -- $words[2..-1] (commandline -ct) 2>/dev/null)
    if set -q found[1]
        printf '%s\\n' $found
    else
        __fish_complete_path (commandline -ct)
    end
end
complete -c shoal -f -a '(__shoal_complete)'
`

/** The completion scripts by the names of their shells. */
export const SCRIPTS: Readonly<Record<string, string>> = { bash: BASH, zsh: ZSH, fish: FISH }
