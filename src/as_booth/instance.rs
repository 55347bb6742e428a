//! Which of this host's instances `-c` selects (docs/from-booth.md, "Several instances").

use std::fs;
use std::path::{Path, PathBuf};

use sitegate_api::Client;
use sitegate_booth::Conf;
use sitegate_config::{FORMATION_FILE, Formation, Local, MEMBER_FILE};
use sitegate_host::diagnostic::{ConfigError, Source};

use super::length::{CONF_NAME_MAX, PATH_MAX, check_length};
use super::places::Places;
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_setup::environment::directory;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// booth's default for `-c`.
const DEFAULT: &str = "booth";

/// A booth configuration, and this host's member for it.
pub(super) struct Instance {
    /// booth's file, which need not exist.
    pub(super) file: PathBuf,
    /// sitegate's configuration, which need not exist either.
    pub(super) directory: PathBuf,
    /// Whether `directory` is that of a named instance, and not the host's main one.
    pub(super) is_named: bool,
}

/// Where a host keeps its configurations.
struct Layout {
    booth: PathBuf,
    main: PathBuf,
}

/// How strongly a booth.conf is tied to the formation in the main directory, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tie {
    None,
    IsDefault,
    SameName,
    SameAddressAndPort,
}

impl Instance {
    /// The instance that `-c` selects, whether or not it is set up.
    pub(super) fn select(conf: Option<&str>) -> Result<Self, Failure> {
        Layout::of_host().select(conf)
    }

    /// The instance to send a command to. pcs passes `-s` but not `-c`, so a site that only one other
    /// instance has selects that one.
    pub(super) fn for_command(conf: Option<&str>, site: Option<&str>) -> Result<Self, Failure> {
        let instance = Layout::of_host().select_by_site(conf, site)?;
        if instance.is_named && !instance.directory.exists() {
            let file = instance.file.display();
            let directory = instance.directory.display();
            return Err(Failure::new(
                Exit::Configuration,
                format!("no instance is set up for {file}: {directory} does not exist"),
            )
            .hint("check the name after -c, or see \"Several instances\" in docs/from-booth.md"));
        }
        Ok(instance)
    }

    /// booth's file, parsed.
    pub(super) fn conf(&self) -> Result<Conf, ConfigError> {
        read_conf(&self.file)
    }

    /// The lock file's name for `-c`: `name` in booth.conf, or else that file's own name. It does not depend
    /// on sitegate's files, so an agent finds its daemon while those are being edited.
    pub(super) fn lock_name(conf: Option<&str>) -> Result<String, Failure> {
        let layout = Layout::of_host();
        let file = match conf {
            Some(conf) => layout.file(conf)?,
            None => layout.select(None)?.file,
        };
        Ok(read_conf(&file).map_or_else(|_| stem(&file), |conf| conf.name))
    }

    pub(super) fn places(&self) -> Places {
        let local = Source::read(&self.directory.join(MEMBER_FILE)).and_then(|it| Local::parse(&it, None));
        Places::new(
            read_formation(&self.directory),
            self.conf(),
            &local.map(|it| it.booth_addresses).unwrap_or_default(),
        )
    }

    pub(super) fn place(&self) -> PlaceArgs {
        if self.is_named { PlaceArgs::of_instance(self.directory.clone()) } else { PlaceArgs::default() }
    }

    pub(super) fn client(&self) -> Result<Client, Failure> {
        Ok(client_of(self.place().resolve()?))
    }
}

impl Layout {
    fn of_host() -> Self {
        Self { booth: "/etc/booth".into(), main: directory() }
    }

    fn select(&self, conf: Option<&str>) -> Result<Instance, Failure> {
        let default = self.file(DEFAULT)?;
        let file = match conf {
            Some(conf) => self.file(conf)?,
            None if default.exists() || self.named(&default).is_dir() => default,
            None => {
                let mut files = self.files().into_iter();
                let served = files.find(|file| matches!(self.is_main(file), Ok(true)));
                return Ok(Instance {
                    file: served.unwrap_or(default),
                    directory: self.main.clone(),
                    is_named: false,
                });
            }
        };
        let is_named = !self.is_main(&file)?;
        let directory = if is_named { self.named(&file) } else { self.main.clone() };
        Ok(Instance { file, directory, is_named })
    }

    fn select_by_site(&self, conf: Option<&str>, site: Option<&str>) -> Result<Instance, Failure> {
        let selected = self.select(conf)?;
        let Some(site) = site.filter(|site| conf.is_none() && selected.places().site(site).is_err()) else {
            return Ok(selected);
        };
        let lists = |conf: Conf| conf.peers.iter().any(|peer| peer.is_site && peer.host.to_string() == site);
        let mut files = self.files();
        files.retain(|file| read_conf(file).is_ok_and(lists));
        match &files[..] {
            [] => Ok(selected),
            [only] => self.select(only.to_str()),
            _ => Err(Failure::new(Exit::Usage, format!("several instances have the site {site}"))
                .hint("select one with -c")),
        }
    }

    /// Whether the main directory serves `file`: it serves the file that is tied to it most strongly.
    fn is_main(&self, file: &Path) -> Result<bool, Failure> {
        if self.named(file).is_dir() {
            return Ok(false);
        }
        let mut others = self.files();
        others.retain(|other| other.file_name() != file.file_name() && !self.named(other).is_dir());
        let is_first = stem(file) == DEFAULT || (others.is_empty() && file.exists());
        match read_formation(&self.main) {
            Ok(formation) => {
                let own = tie(file, &formation);
                Ok(own > Tie::None && others.iter().all(|other| tie(other, &formation) <= own))
            }
            Err(_) if !self.main.join(FORMATION_FILE).exists() => Ok(is_first),
            // Commands must work while formation.toml is being edited, but never on a guess.
            Err(_) if is_first && others.is_empty() => Ok(true),
            Err(error) => Err(error.into()),
        }
    }

    fn named(&self, file: &Path) -> PathBuf {
        self.main.join("instances").join(stem(file))
    }

    /// The file that `-c` names.
    fn file(&self, conf: &str) -> Result<PathBuf, Failure> {
        let file = if conf.contains('/') {
            check_length(conf, "config file", PATH_MAX)?;
            PathBuf::from(conf)
        } else {
            check_length(conf, "config name", CONF_NAME_MAX)?;
            self.booth.join(if conf.contains('.') { conf.to_owned() } else { format!("{conf}.conf") })
        };
        if stem(&file).trim_matches('.').is_empty() {
            return Err(Failure::new(Exit::Usage, format!("{conf:?} is not the name of a configuration")));
        }
        Ok(file)
    }

    fn files(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.booth).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut files: Vec<PathBuf> =
            entries.filter(|path| path.extension().is_some_and(|end| end == "conf")).collect();
        files.sort();
        files
    }
}

fn tie(file: &Path, formation: &Formation) -> Tie {
    let conf = read_conf(file).ok();
    let mut addresses = formation.members.iter().flat_map(|member| &member.addresses);
    let shares = |conf: &Conf| {
        addresses.any(|address| {
            address.port == conf.port && conf.peers.iter().any(|peer| peer.host == address.host)
        })
    };
    if conf.as_ref().is_some_and(shares) {
        Tie::SameAddressAndPort
    } else if conf.map_or_else(|| stem(file), |conf| conf.name) == formation.name.as_str() {
        Tie::SameName
    } else if stem(file) == DEFAULT {
        Tie::IsDefault
    } else {
        Tie::None
    }
}

fn stem(file: &Path) -> String {
    file.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

fn read_conf(file: &Path) -> Result<Conf, ConfigError> {
    Conf::parse(&sitegate_booth::read(file)?)
}

fn read_formation(directory: &Path) -> Result<Formation, ConfigError> {
    Formation::parse(&Source::read(&directory.join(FORMATION_FILE))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "site = 10.0.0.1\nsite = 10.0.0.2\n";
    const SECOND: &str = "port = 9930\nsite = 10.0.0.1\nsite = 10.0.0.22\n";
    const FORMATION: &str = r#"formation = "acme"
member = [
  { id = 1, name = "paris", role = "site", address = ["10.0.0.1"] },
  { id = 2, name = "lyon", role = "site", address = ["10.0.0.2"] },
]"#;

    /// The directory that is selected on a host with these files.
    fn selected(files: &[(&str, &str)], conf: Option<&str>, site: Option<&str>) -> String {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let layout = Layout { booth: root.path().join("booth"), main: root.path().join("main") };
        let shown =
            |instance: Instance| instance.directory.strip_prefix(root.path()).unwrap().display().to_string();
        layout.select_by_site(conf, site).map_or_else(|_| "refused".to_owned(), shown)
    }

    #[test]
    fn another_configuration_never_selects_the_main_formation() {
        let mut host = vec![
            ("main/formation.toml", FORMATION),
            ("booth/geo.conf", FIRST),
            ("booth/second.conf", SECOND),
        ];
        assert_eq!(selected(&host, Some("geo"), None), "main");
        assert_eq!(selected(&host, None, None), "main");
        assert_eq!(selected(&host, Some("second"), None), "main/instances/second");
        assert_eq!(selected(&host, Some("second.conf"), None), "main/instances/second");
        assert_eq!(selected(&host, Some("typo"), None), "main/instances/typo");
        assert_eq!(selected(&host, Some("...conf"), None), "refused");
        host.push(("booth/booth.conf", SECOND));
        assert_eq!(selected(&host, None, None), "main/instances/booth");
        host[0].1 = "being edited";
        assert_eq!(selected(&host, Some("booth"), None), "refused");
    }

    #[test]
    fn a_host_with_one_configuration_uses_the_main_directory() {
        assert_eq!(selected(&[("booth/geo.conf", FIRST)], Some("geo"), None), "main");
        assert_eq!(selected(&[("main/formation.toml", FORMATION)], Some("booth"), None), "main");
        assert_eq!(selected(&[("main/formation.toml", FORMATION)], Some("acme"), None), "main");
        assert_eq!(selected(&[("main/formation.toml", "being edited")], None, None), "main");
    }

    #[test]
    fn without_a_configuration_the_site_selects_the_instance() {
        let mut host = vec![
            ("main/formation.toml", FORMATION),
            ("booth/booth.conf", FIRST),
            ("booth/second.conf", SECOND),
        ];
        assert_eq!(selected(&host, None, Some("10.0.0.1")), "main");
        assert_eq!(selected(&host, None, Some("10.0.0.22")), "main/instances/second");
        assert_eq!(selected(&host, Some("booth"), Some("10.0.0.22")), "main");
        host.push(("booth/third.conf", SECOND));
        assert_eq!(selected(&host, None, Some("10.0.0.22")), "refused");
    }
}
