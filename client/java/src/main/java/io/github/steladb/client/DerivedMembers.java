package io.github.steladb.client;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.deser.BeanDeserializerBuilder;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.SettableBeanProperty;
import com.fasterxml.jackson.databind.deser.impl.SetterlessProperty;
import com.fasterxml.jackson.databind.introspect.AnnotatedField;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;

/**
 * Skips the members that a getter computes. Jackson reads a list or a map without a setter by adding to what the getter returns.
 * That is only right if the class has a field that no other member fills, which a record never has.
 */
final class DerivedMembers extends BeanDeserializerModifier {
    private static final long serialVersionUID = 1;

    @Override
    public BeanDeserializerBuilder updateBuilder(DeserializationConfig config, BeanDescription description, BeanDeserializerBuilder builder) {
        if (description.getBeanClass().isRecord() || fillsAllFields(description)) {
            List<SettableBeanProperty> properties = new ArrayList<>();
            builder.getProperties().forEachRemaining(properties::add);
            for (SettableBeanProperty property : properties) {
                if (property instanceof SetterlessProperty) {
                    builder.removeProperty(property.getFullName());
                    builder.addIgnorable(property.getName());
                }
            }
        }
        return builder;
    }

    private static boolean fillsAllFields(BeanDescription description) {
        Set<String> filled = new HashSet<>();
        for (BeanPropertyDefinition property : description.findProperties()) {
            if (property.couldDeserialize()) {
                filled.add(property.getInternalName());
            }
        }
        for (AnnotatedField field : description.getClassInfo().fields()) {
            if (!filled.contains(field.getName())) {
                return false;
            }
        }
        return true;
    }
}
