//! The CIB's `configuration`, indexed so that references can be followed: `id-ref`, tags and templates.

use std::collections::BTreeMap;

use roxmltree::Node;

/// The elements that a constraint can name as a resource.
const RESOURCES: [&str; 5] = ["primitive", "group", "clone", "master", "bundle"];

pub(crate) struct Index<'a, 'input> {
    pub(crate) configuration: Node<'a, 'input>,
    /// The elements, by their name and ID.
    elements: BTreeMap<(&'a str, &'a str), Node<'a, 'input>>,
    /// The primitives of each template.
    derived: BTreeMap<&'a str, Vec<Node<'a, 'input>>>,
}

impl<'a, 'input> Index<'a, 'input> {
    pub(crate) fn new(configuration: Node<'a, 'input>) -> Self {
        let mut index = Self { configuration, elements: BTreeMap::new(), derived: BTreeMap::new() };
        for node in configuration.descendants() {
            let Some(id) = node.attribute("id") else { continue };
            index.elements.insert((node.tag_name().name(), id), node);
            if let Some(template) = node.attribute("template").filter(|_| node.has_tag_name("primitive")) {
                index.derived.entry(template).or_default().push(node);
            }
        }
        index
    }

    pub(crate) fn get(&self, element: &str, id: &str) -> Option<Node<'a, 'input>> {
        self.elements.get(&(element, id)).copied()
    }

    /// All elements of one name that have an id.
    pub(crate) fn all(&self, element: &'a str) -> impl Iterator<Item = (&'a str, Node<'a, 'input>)> {
        let from = self.elements.range((element, "")..);
        from.take_while(move |((name, _), _)| *name == element).map(|((_, id), node)| (*id, *node))
    }

    pub(crate) fn constraints(&self, element: &'static str) -> impl Iterator<Item = Node<'a, 'input>> {
        children(self.configuration, "constraints").flat_map(move |all| children(all, element))
    }

    /// The element that `node` refers to with `id-ref`, or `node` itself. `None` if the target does not
    /// exist.
    pub(crate) fn resolve(&self, node: Node<'a, 'input>) -> Option<Node<'a, 'input>> {
        node.attribute("id-ref").map_or(Some(node), |id| self.get(node.tag_name().name(), id))
    }

    /// The children of one name, with `id-ref` resolved. As in Pacemaker, a dangling reference is skipped.
    pub(crate) fn resolved(
        &self,
        parent: Node<'a, 'input>,
        element: &'static str,
    ) -> impl Iterator<Item = Node<'a, 'input>> {
        children(parent, element).filter_map(|node| self.resolve(node))
    }

    /// The values that a set of `nvpair` elements has for `name`.
    pub(crate) fn values(&self, set: Node<'a, 'input>, name: &str) -> impl Iterator<Item = &'a str> {
        children(set, "nvpair").filter_map(move |pair| {
            let target = self.resolve(pair)?;
            // A reference may give the value another name.
            (pair.attribute("name").or(target.attribute("name"))? == name)
                .then(|| target.attribute("value"))?
        })
    }

    /// The values of an element's meta attribute, whatever their rules.
    pub(crate) fn meta(&self, element: Node<'a, 'input>, name: &str) -> impl Iterator<Item = &'a str> {
        self.resolved(element, "meta_attributes").flat_map(move |set| self.values(set, name))
    }

    /// The values of a cluster property, whatever their rules.
    pub(crate) fn property(&self, name: &str) -> impl Iterator<Item = &'a str> {
        let sets = children(self.configuration, "crm_config")
            .flat_map(|all| self.resolved(all, "cluster_property_set"));
        sets.flat_map(move |set| self.values(set, name))
    }

    /// Whether `id` is a tag or a template.
    pub(crate) fn is_alias(&self, id: &str) -> bool {
        self.get("tag", id).or_else(|| self.get("template", id)).is_some()
    }

    /// The members of the tag `id`; none if it is not a tag.
    pub(crate) fn tagged(&self, id: &str) -> impl Iterator<Item = &'a str> {
        self.get("tag", id).into_iter().flat_map(|tag| tag.children()).filter_map(|node| node.attribute("id"))
    }

    /// The members of the tag `id`, or else `id` itself.
    pub(crate) fn untagged<'i>(&self, id: &'i str) -> Vec<&'i str>
    where
        'a: 'i,
    {
        let members: Vec<&str> = self.tagged(id).collect();
        if members.is_empty() { vec![id] } else { members }
    }

    /// The primitives of a resource, template or tag, in the order of the configuration.
    pub(crate) fn primitives(&self, id: &str) -> Vec<Node<'a, 'input>> {
        let mut found = Vec::new();
        for id in self.untagged(id) {
            let resource = RESOURCES.iter().find_map(|element| self.get(element, id));
            found.extend(
                resource.iter().flat_map(Node::descendants).filter(|node| node.has_tag_name("primitive")),
            );
            found.extend(self.derived.get(id).into_iter().flatten());
        }
        found
    }

    pub(crate) fn template(&self, primitive: Node<'a, 'input>) -> Option<Node<'a, 'input>> {
        self.get("template", primitive.attribute("template")?)
    }

    pub(crate) fn is_fence_device(&self, primitive: Node<'a, 'input>) -> bool {
        self.template(primitive).unwrap_or(primitive).attribute("class") == Some("stonith")
    }

    pub(crate) fn is_promotable(&self, primitive: Node<'a, 'input>) -> bool {
        let promotes = |runtime: Node<'_, '_>| {
            runtime.attribute("promoted-max").or(runtime.attribute("masters")).is_some_and(|most| most != "0")
        };
        primitive.ancestors().any(|node| match node.tag_name().name() {
            "master" => true,
            "clone" => self.meta(node, "promotable").any(is_true),
            "bundle" => node.children().any(promotes),
            _ => false,
        })
    }
}

/// The child elements of one name.
pub(crate) fn children<'a, 'input>(
    parent: Node<'a, 'input>,
    element: &'static str,
) -> impl Iterator<Item = Node<'a, 'input>> {
    parent.children().filter(move |node| node.has_tag_name(element))
}

/// Parses a boolean as `crm_str_to_boolean` does.
pub(crate) fn is_true(value: &str) -> bool {
    ["true", "on", "yes", "y", "1"].iter().any(|yes| value.eq_ignore_ascii_case(yes))
}

pub(crate) fn number<T: std::str::FromStr>(node: Node<'_, '_>, attribute: &str) -> Option<T> {
    node.attribute(attribute)?.parse().ok()
}
