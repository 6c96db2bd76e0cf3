//! Resolves the host names in `max.connections.per.ip.overrides`.

use headwater_node::NetworkSettings;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The IP addresses of the host names in `max.connections.per.ip.overrides`. They are resolved again whenever the
/// setting changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamedHosts {
    /// The value of `max.connections.per.ip.overrides` whose host names were last resolved.
    setting: BTreeMap<String, usize>,
    addresses: BTreeMap<IpAddr, usize>,
}

impl NamedHosts {
    /// Resolves the host names if the setting has changed. A name that does not resolve matches no client.
    pub async fn look_up(&mut self, setting: &BTreeMap<String, usize>) {
        if self.setting == *setting {
            return;
        }
        self.setting.clone_from(setting);
        self.addresses.clear();
        for (host, count) in setting.iter().filter(|(host, _)| host.parse::<IpAddr>().is_err()) {
            match tokio::net::lookup_host((host.as_str(), 0)).await {
                Ok(found) => {
                    self.addresses.extend(found.map(|at| (at.ip().to_canonical(), *count)))
                }
                Err(error) => tracing::warn!(
                    %host, %error, "a host of max.connections.per.ip.overrides has no address"
                ),
            }
        }
    }

    /// Adds the resolved addresses to the settings. An override that names an IP address directly takes precedence.
    pub fn add_to(&self, settings: &mut NetworkSettings) {
        for (address, count) in &self.addresses {
            settings.connections_per_ip_overrides.entry(*address).or_insert(*count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[tokio::test]
    async fn an_override_for_a_host_name_applies_to_its_addresses() {
        let localhost = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let setting = |pairs: &[(&str, usize)]| -> BTreeMap<String, usize> {
            pairs.iter().map(|(host, count)| ((*host).to_owned(), *count)).collect()
        };
        let mut hosts = NamedHosts::default();
        hosts.look_up(&setting(&[("localhost", 7), ("10.0.0.7", 9)])).await;
        let mut settings = NetworkSettings::default();
        hosts.add_to(&mut settings);
        assert_eq!(settings.connections_per_ip_overrides.get(&localhost), Some(&7));

        let mut by_address = NetworkSettings::default();
        by_address.connections_per_ip_overrides.insert(localhost, 3);
        hosts.add_to(&mut by_address);
        assert_eq!(by_address.connections_per_ip_overrides.get(&localhost), Some(&3));

        hosts.look_up(&BTreeMap::new()).await;
        let mut settings = NetworkSettings::default();
        hosts.add_to(&mut settings);
        assert!(settings.connections_per_ip_overrides.is_empty());
    }
}
