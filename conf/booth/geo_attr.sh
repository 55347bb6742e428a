# Functions for resource agents that report the state of the other site's replica in a ticket attribute. Compatible with booth's geo_attr.sh.
# Install it as /usr/lib/ocf/lib/booth/geo_attr.sh.
#
# An agent prints geo_attr_meta_data among its parameters, calls geo_attr_validate_all in validate-all, and geo_attr_geo_attr after each change: with
# 0 if the other site must not take over, else with anything else. With more than two sites, the agent defines get_site_name to print the target site.
: "${OCF_RESKEY_booth_config:=/etc/booth/booth.conf}"

geo_attr_meta_data() {
    cat <<'END'
<parameter name="booth_ticket"><longdesc lang="en">The ticket whose attribute shows whether the other site may take over. If empty, no attribute is set.</longdesc>
<shortdesc lang="en">ticket</shortdesc><content type="string" default=""/></parameter>
<parameter name="booth_config"><longdesc lang="en">booth's configuration, by name or path, in which the ticket has an attr-prereq.</longdesc>
<shortdesc lang="en">booth's configuration</shortdesc><content type="string" default="/etc/booth/booth.conf"/></parameter>
<parameter name="geo_attribute"><longdesc lang="en">The attribute to set if the ticket has several. Defaults to the first.</longdesc>
<shortdesc lang="en">attribute</shortdesc><content type="string" default=""/></parameter>
END
}

# Prints the path of booth's configuration.
geo_attr_file() {
    case $OCF_RESKEY_booth_config in
    */*) echo "$OCF_RESKEY_booth_config" ;;
    *.*) echo "/etc/booth/$OCF_RESKEY_booth_config" ;;
    *) echo "/etc/booth/$OCF_RESKEY_booth_config.conf" ;;
    esac
}

# Prints the attribute and the value that lets a site take over: NAME and VALUE of the ticket's `attr-prereq = auto NAME eq VALUE`.
geo_attr_get_attr() {
    { LC_ALL=C sed "s/=/ /; s/[\"'\r]/ /g" "$(geo_attr_file)" && echo; } | while read -r key what name operator value _; do
        case $key in
        ticket) of=$what ;;
        attr-prereq)
            if [ "$of $what $operator" = "$OCF_RESKEY_booth_ticket auto eq" ] && [ "${OCF_RESKEY_geo_attribute:-$name}" = "$name" ]; then
                echo "$name $value"
                break
            fi
            ;;
        esac
    done
}

geo_attr_site() {
    if command -v get_site_name >/dev/null; then get_site_name; else echo other; fi
}

# geo_attr_store COMMAND ARGUMENT…. Without quorum geostore waits for minutes, and the calling agent's action would time out.
geo_attr_store() {
    geo_attr_command=$1
    shift
    timeout 5 geostore "$geo_attr_command" -c "$OCF_RESKEY_booth_config" -t "$OCF_RESKEY_booth_ticket" -s "$(geo_attr_site)" -- "$@"
}

geo_attr_geo_attr() {
    geo_attr_outcome=$1
    # The name and the value.
    # shellcheck disable=SC2046
    set -- $(geo_attr_get_attr)
    if [ "$geo_attr_outcome" = 0 ]; then
        geo_attr_store delete "$1" >/dev/null 2>&1
    else
        geo_attr_store set "$1" "$2"
    fi
}

geo_attr_read_attr() {
    # shellcheck disable=SC2046
    set -- $(geo_attr_get_attr)
    geo_attr_store get "$1"
}

geo_attr_validate_all() {
    [ -n "$OCF_RESKEY_booth_ticket" ] || return 0
    if [ ! -r "$(geo_attr_file)" ]; then
        ocf_log err "cannot read $(geo_attr_file)"
    elif [ -z "$(geo_attr_get_attr)" ]; then
        ocf_log err "ticket $OCF_RESKEY_booth_ticket has no \`attr-prereq = auto NAME eq VALUE\` in $OCF_RESKEY_booth_config"
    else
        return 0
    fi
    return 1
}
